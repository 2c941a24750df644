/* A preloaded library that makes the broker's watchdog read the state of each thread from the file THREAD_STATE.
 * Valgrind runs one thread at a time, and the watchdog would take the others for threads that wait for a disk. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

char *realpath(const char *path, char *resolved) {
    char *(*real_realpath)(const char *, char *) = dlsym(RTLD_NEXT, "realpath");
    if (strcmp(path, "/proc/thread-self/stat") == 0) path = getenv("THREAD_STATE");
    return real_realpath(path, resolved);
}
