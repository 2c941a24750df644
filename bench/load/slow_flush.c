/* A preloaded library that adds FLUSH_DELAY_US to each sync of a file, as a volume behind a network does. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

static int (*real_fsync)(int), (*real_fdatasync)(int);
static useconds_t delay_us;

[[gnu::constructor]] static void set_up() {
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    const char *delay = getenv("FLUSH_DELAY_US");
    delay_us = delay ? atoi(delay) : 0;
}

int fsync(int file) {
    usleep(delay_us);
    return real_fsync(file);
}

int fdatasync(int file) {
    usleep(delay_us);
    return real_fdatasync(file);
}
