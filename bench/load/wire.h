/* The Kafka protocol's framing and primitive types. The including program defines its name as PROGRAM. */
#ifndef WIRE_H
#define WIRE_H

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

typedef struct {
    char *data;
    size_t used, room;
} Bytes;

static long requests;

static inline void fail(const char *what, const char *why) {
    fprintf(stderr, PROGRAM ": %s: %s\n", what, why);
    exit(1);
}

/* The following functions encode requests. */

static inline void put(Bytes *to, const void *data, size_t size) {
    if (to->used + size > to->room) {
        to->room = (to->used + size) * 2;
        to->data = realloc(to->data, to->room);
        if (!to->data) fail("memory", "none left");
    }
    if (size) memcpy(to->data + to->used, data, size);
    to->used += size;
}

static inline void number(Bytes *to, int64_t value, int size) {
    char bytes[8];
    for (int i = 0; i < size; i++) bytes[i] = (char)(value >> (8 * (size - 1 - i)));
    put(to, bytes, size);
}

static inline void text(Bytes *to, const char *value) {
    number(to, value ? (int64_t)strlen(value) : -1, 2);
    if (value) put(to, value, strlen(value));
}

static inline void compact(Bytes *to, const char *value) {
    number(to, value ? (int64_t)strlen(value) + 1 : 0, 1);
    if (value) put(to, value, strlen(value));
}

/* Starts a request and returns its position for `end`. The correlation id is the API key. */
static inline size_t begin(Bytes *to, int api, int version, int flexible) {
    size_t at = to->used;
    number(to, 0, 4), number(to, api, 2), number(to, version, 2), number(to, api, 4), text(to, PROGRAM);
    if (flexible) number(to, 0, 1);
    return at;
}

static inline void end(Bytes *to, size_t at) {
    uint32_t size = htonl((uint32_t)(to->used - at - 4));
    memcpy(to->data + at, &size, 4);
    requests++;
}

/* The decoders check no bounds, because the benchmark trusts its broker. */

static inline int64_t take(const char **at, int size) {
    int64_t value = (signed char)**at;
    for (int i = 1; i < size; i++) value = value << 8 | (unsigned char)(*at)[i];
    *at += size;
    return value;
}

static inline uint32_t take_varint(const char **at) {
    uint32_t value = 0;
    for (int shift = 0;; shift += 7) {
        unsigned char byte = (unsigned char)*(*at)++;
        value |= (uint32_t)(byte & 127) << shift;
        if (byte < 128) return value;
    }
}

static inline void take_text(const char **at, char *out, size_t room) {
    int64_t size = take(at, 2);
    if (size < 0) size = 0;
    if (out) snprintf(out, room, "%.*s", (int)size, *at);
    *at += size;
}

/* Returns a blocking socket that is connected to an IPv4 address. */
static inline int dial(const char *host, int port) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), one = 1;
    if (fd < 0) fail("socket", strerror(errno));
    inet_pton(AF_INET, host, &address.sin_addr);
    if (connect(fd, (struct sockaddr *)&address, sizeof address)) fail("connect", strerror(errno));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    return fd;
}

#endif
