/* A preloaded library that counts allocations and readings of a clock, in the file that COUNTS_FILE names. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

void *__libc_malloc(size_t bytes);
void *__libc_calloc(size_t count, size_t bytes);
void *__libc_realloc(void *old, size_t bytes);

struct counts {
    _Atomic int64_t allocations;
    _Atomic int64_t clock_reads;
};

/* The loader allocates before it runs the constructor. */
static struct counts before_start;
static struct counts *counts = &before_start;
static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void start(void) {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    int file = open(getenv("COUNTS_FILE"), O_RDWR);
    counts = mmap(NULL, sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counts == MAP_FAILED) abort();
}

void *malloc(size_t bytes) {
    counts->allocations++;
    return __libc_malloc(bytes);
}

void *calloc(size_t count, size_t bytes) {
    counts->allocations++;
    return __libc_calloc(count, bytes);
}

void *realloc(void *old, size_t bytes) {
    counts->allocations++;
    return __libc_realloc(old, bytes);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    counts->clock_reads++;
    return real_clock_gettime(clock, time);
}
