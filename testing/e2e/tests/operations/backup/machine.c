// Preloaded into a member. Moves its wall clock by the seconds that the link $CLOCK_STEP names, and
// makes every directory named "share" refuse what some network file systems refuse.
// A directory named "smb" is an SMB share on which another member always reads the head.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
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

int statfs64(const char *path, struct statfs64 *stat) {
    int result = syscall(SYS_statfs, path, stat);
    if (result == 0 && strstr(path, "/smb/"))
        stat->f_type = 0xfe534d42;
    return result;
}

int rename(const char *from, const char *to) {
    // The reader never closes the unlinked head, so its name stays blocked.
    static int is_blocked;
    if (strstr(to, "/smb/") && !strcmp(strrchr(to, '/'), "/head") && (is_blocked |= !unlink(to)))
        return refuse(ENOENT);
    int replaces = strstr(to, "/share/") && access(to, F_OK) == 0;
    return replaces ? refuse(EEXIST) : renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int fsync(int file) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    int is_shared = readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/share/");
    return is_shared ? refuse(EINVAL) : syscall(SYS_fsync, file);
}
