// Preloaded into a node to inject faults. It sees calls through libc only, not the raw system calls of rustix.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

// The values and the layout must match shim.rs.
enum disk { HEALTHY, FULL, FAILING_WRITES, FAILING_FSYNC, STALLED_FSYNC };

static const volatile struct {
    uint16_t redirect[65536];
    uint8_t dropped_percent[65536];
    uint8_t disk;
    int32_t clock_seconds;
} *control;

static const char *data_dir;
static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_control_file(void) {
    const char *path = getenv("FAULT_CONTROL_FILE");
    data_dir = getenv("FAULT_DATA_DIR");
    if (!path || !data_dir) abort();
    int fd = open(path, O_RDONLY);
    control = mmap(NULL, sizeof *control, PROT_READ, MAP_SHARED, fd, 0);
    if (control == MAP_FAILED) abort();
    close(fd);
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!real_clock_gettime) return syscall(SYS_clock_gettime, clock, now);
    int result = real_clock_gettime(clock, now);
    if (clock == CLOCK_REALTIME) now->tv_sec += control->clock_seconds;
    return result;
}

static enum disk disk_of(int fd) {
    if (!control || control->disk == HEALTHY) return HEALTHY;
    char link[32], path[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    size_t length = strlen(data_dir);
    if (readlink(link, path, sizeof path - 1) < 0 || strncmp(path, data_dir, length) != 0) return HEALTHY;
    return path[length] == '/' || path[length] == '\0' ? control->disk : HEALTHY;
}

static int write_fails(int fd) {
    enum disk disk = disk_of(fd);
    if (disk != FULL && disk != FAILING_WRITES) return 0;
    errno = disk == FULL ? ENOSPC : EIO;
    return 1;
}

static int fsync_fails(int fd) {
    while (disk_of(fd) == STALLED_FSYNC) usleep(5000);
    if (disk_of(fd) != FAILING_FSYNC) return 0;
    errno = EIO;
    return 1;
}

ssize_t write(int fd, const void *bytes, size_t length) {
    return write_fails(fd) ? -1 : syscall(SYS_write, fd, bytes, length);
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    return write_fails(fd) ? -1 : syscall(SYS_writev, fd, parts, count);
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off_t offset) {
    return write_fails(fd) ? -1 : syscall(SYS_pwrite64, fd, bytes, length, offset);
}

int fsync(int fd) {
    return fsync_fails(fd) ? -1 : syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    return fsync_fails(fd) ? -1 : syscall(SYS_fdatasync, fd);
}

// The port of an IPv4 address, or 0.
static uint16_t port_of(const struct sockaddr *address) {
    if (!control || !address || address->sa_family != AF_INET) return 0;
    return ntohs(((const struct sockaddr_in *)address)->sin_port);
}

int connect(int fd, const struct sockaddr *address, socklen_t size) {
    uint16_t port = port_of(address);
    if (!port || !control->redirect[port]) return syscall(SYS_connect, fd, address, size);
    struct sockaddr_in proxy = *(const struct sockaddr_in *)address;
    proxy.sin_port = htons(control->redirect[port]);
    return syscall(SYS_connect, fd, &proxy, sizeof proxy);
}

ssize_t sendto(int fd, const void *bytes, size_t length, int flags, const struct sockaddr *address, socklen_t size) {
    uint16_t port = port_of(address);
    if (port && random() % 100 < control->dropped_percent[port]) return length;
    return syscall(SYS_sendto, fd, bytes, length, flags, address, size);
}
