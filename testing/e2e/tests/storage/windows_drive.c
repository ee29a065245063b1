// A preloaded library that fails statx on a descriptor whose file was renamed or removed, as a
// Windows drive does under WSL 2 and Docker Desktop. Rust's File::metadata makes that call.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { FILES = 1024, PATH_BYTES = 512 };

// The path that each descriptor had when it was opened.
static char opened[FILES][PATH_BYTES];

static void find_path(int file, char *path) {
    char link[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    memset(path, 0, PATH_BYTES);
    readlink(link, path, PATH_BYTES - 1);
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = flags & O_CREAT ? va_arg(rest, int) : 0;
    va_end(rest);

    int file = syscall(SYS_openat, AT_FDCWD, path, flags, mode);
    if (file >= 0 && file < FILES) find_path(file, opened[file]);
    return file;
}

int close(int file) {
    if (file >= 0 && file < FILES) opened[file][0] = 0;
    return syscall(SYS_close, file);
}

int statx(int file, const char *path, int flags, unsigned mask, struct statx *result) {
    if (flags & AT_EMPTY_PATH && file >= 0 && file < FILES && opened[file][0]) {
        char current[PATH_BYTES];
        find_path(file, current);
        if (strcmp(current, opened[file]) != 0) {
            errno = ENOENT;
            return -1;
        }
    }
    return syscall(SYS_statx, file, path, flags, mask, result);
}
