// Preloaded into a member. Moves its wall clock by the seconds that the link $CLOCK_STEP names, and
// makes every directory named "share" refuse what some network file systems refuse.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time), saved = errno;
    char step[32] = "";
    if (clock == CLOCK_REALTIME && readlink(getenv("CLOCK_STEP"), step, sizeof step - 1) > 0)
        time->tv_sec += atol(step);
    errno = saved;
    return result;
}

static int refuse(int error) {
    errno = error;
    return -1;
}

int chmod(const char *path, mode_t mode) {
    return strstr(path, "/share/") ? refuse(EPERM) : fchmodat(AT_FDCWD, path, mode, 0);
}

int rename(const char *from, const char *to) {
    int replaces = strstr(to, "/share/") && access(to, F_OK) == 0;
    return replaces ? refuse(EEXIST) : renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int fsync(int file) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    int is_shared = readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/share/");
    return is_shared ? refuse(EINVAL) : syscall(SYS_fsync, file);
}
