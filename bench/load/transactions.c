/*
 * transactions: many transactional producers from one thread; prints lines of JSON.
 *
 *   transactions HOST PORT TOPIC PRODUCERS WARMUP_SECONDS SECONDS
 *
 * Each producer has a connection to each broker and starts a transaction every 100 ms, or when its previous one ends if
 * that is later. The producers' phases are spread evenly. A transaction writes two records of 100 B to each of three
 * partitions and commits, in the protocol of KIP-890 (transaction.version 2).
 *
 * The first line marks the end of the warm-up, and the second has the measurements. Each producer then aborts one
 * transaction. When all markers are written, the third line gives the number and the digest of the committed records,
 * for comparison with `load digest`.
 */
#include <sys/epoll.h>
#include <unistd.h>

#define PROGRAM "transactions"
#include "clock.h"
#include "crc32c.h"
#include "quantile.h"
#include "wire.h"

enum { PRODUCE = 0, METADATA = 3, FIND_COORDINATOR = 10, INIT_PRODUCER_ID = 22, END_TXN = 26 };
enum { NONE = 0, UNKNOWN_PARTITION = 3, NO_LEADER = 5, NOT_LEADER = 6, TIMED_OUT = 7, LOADING = 14, UNAVAILABLE = 15,
       NOT_COORDINATOR = 16, NOT_ENOUGH_REPLICAS = 19, NOT_ENOUGH_REPLICAS_AFTER_APPEND = 20, CONCURRENT = 51 };
enum { BATCHES = 3, RECORDS = 2, VALUE_BYTES = 100, MAX_BROKERS = 8, MAX_PARTITIONS = 64, TIMEOUT_MS = 60000 };
#define INTERVAL_S 0.1
#define BACKOFF_S 0.02
#define SETTLE_S 120.0

typedef enum { IDLE, INITIALIZING, PRODUCING, ENDING } Step;

typedef struct Producer {
    char name[64];
    int sockets[MAX_BROKERS], coordinator; /* the sockets are indexed by broker id */
    int64_t id;
    int epoch;
    Step step;
    int in_flight, first_partition;
    unsigned unacknowledged; /* a bit for each batch of the transaction */
    int must_retry, has_failed, is_due, aborts;
    uint64_t transaction; /* unique among all producers; the records' values derive from it */
    double began_at, ending_at, retry_at;
    struct Producer *next_retry;
} Producer;

static Producer *producers, *first_retry, *last_retry;
static int producer_count, busy, epoll, bootstrap, partition_count, leaders[MAX_PARTITIONS];
static const char *topic;
static Bytes out;
static uint64_t transactions, digest;
static long committed, errors, retries;
/* The latencies of the transactions that committed during the measurement, in seconds. */
static Bytes commit_samples, transaction_samples;

/* A connection has at most one request in flight, so a write does not block and a read ends with the response. */

static void send_out(int fd) {
    end(&out, 0);
    if (write(fd, out.data, out.used) != (ssize_t)out.used) fail("write", strerror(errno));
    out.used = 0;
}

/* Returns the response after its correlation id; the next call overwrites it. */
static const char *receive(int fd) {
    static char frame[1 << 16];
    for (size_t used = 0;;) {
        ssize_t got = read(fd, frame + used, sizeof frame - used);
        if (got <= 0) fail("read", got ? strerror(errno) : "the broker closed a connection");
        used += got;
        const char *at = frame;
        if (used >= 4 && used >= 4 + (size_t)take(&at, 4)) return frame + 8;
    }
}

/* Lookups block the thread, because they are needed only at the start and after an election. */

static void connect_all(int broker, const char *host, int port) {
    if (broker >= MAX_BROKERS) fail("metadata", "a broker id is too large");
    for (int i = 0; i < producer_count; i++) {
        if (producers[i].sockets[broker]) continue;
        int fd = producers[i].sockets[broker] = dial(host, port);
        struct epoll_event event = {.events = EPOLLIN, .data.u64 = (uint64_t)i << 32 | fd};
        if (epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event)) fail("epoll", strerror(errno));
    }
}

static void refresh_metadata(void) {
    begin(&out, METADATA, 1, 0), number(&out, 1, 4), text(&out, topic), send_out(bootstrap);
    const char *at = receive(bootstrap);
    for (int64_t count = take(&at, 4); count > 0; count--) {
        char host[64];
        int broker = (int)take(&at, 4);
        take_text(&at, host, sizeof host);
        connect_all(broker, host, (int)take(&at, 4));
        take_text(&at, NULL, 0);
    }
    at += 4 + 4 + 2 + 2 + strlen(topic) + 1; /* controller, topics, error, name, is internal */
    partition_count = (int)take(&at, 4);
    if (partition_count < BATCHES || partition_count > MAX_PARTITIONS) fail(topic, "needs 3 to 64 partitions");
    for (int i = 0; i < partition_count; i++) {
        at += 2;
        int partition = (int)take(&at, 4), leader = (int)take(&at, 4);
        if (leader >= 0) leaders[partition] = leader;
        for (int list = 0; list < 2; list++) {
            int64_t replicas = take(&at, 4);
            at += 4 * replicas;
        }
    }
}

static void find_coordinator(Producer *producer) {
    for (double deadline = now() + SETTLE_S; now() < deadline; usleep(BACKOFF_S * 1e6)) {
        begin(&out, FIND_COORDINATOR, 2, 0), text(&out, producer->name), number(&out, 1, 1), send_out(bootstrap);
        const char *at = receive(bootstrap) + 4;
        int error = (int)take(&at, 2);
        take_text(&at, NULL, 0);
        producer->coordinator = (int)take(&at, 4);
        if (error == NONE) return;
    }
    fail(producer->name, "has no coordinator");
}

/* The following functions encode and send a producer's requests. */

/* Each value begins with this hash (SplitMix64), and the digest is the sum of the hashes. */
static uint64_t record_hash(const Producer *producer, int batch, int record) {
    uint64_t x = ((producer->transaction * BATCHES + batch) * RECORDS + record) * 0x9e3779b97f4a7c15;
    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9, x = (x ^ x >> 27) * 0x94d049bb133111eb;
    return x ^ x >> 31;
}

static void varint(Bytes *to, uint32_t value) {
    for (; value > 127; value >>= 7) number(to, value | 128, 1);
    number(to, value, 1);
}

/* Each transaction has a new epoch, so each batch has the base sequence 0. Varints of records are zigzag-encoded. */
static void put_batch(const Producer *producer, int batch) {
    enum { HEADER_BYTES = 61, CRC_END = 21, RECORD_BYTES = 7 + VALUE_BYTES, TRANSACTIONAL = 16 };
    enum { BATCH_BYTES = HEADER_BYTES + RECORDS * (2 + RECORD_BYTES) };
    int64_t millis = time(NULL) * 1000;
    varint(&out, BATCH_BYTES + 1);
    size_t start = out.used;
    number(&out, 0, 8), number(&out, BATCH_BYTES - 12, 4), number(&out, -1, 4), number(&out, 2, 1), number(&out, 0, 4);
    number(&out, TRANSACTIONAL, 2), number(&out, RECORDS - 1, 4), number(&out, millis, 8), number(&out, millis, 8);
    number(&out, producer->id, 8), number(&out, producer->epoch, 2), number(&out, 0, 4), number(&out, RECORDS, 4);
    for (int record = 0; record < RECORDS; record++) {
        uint64_t value[VALUE_BYTES / 8 + 1] = {record_hash(producer, batch, record)};
        /* length, attributes and timestamp delta, offset delta, null key, value, no headers */
        varint(&out, 2 * RECORD_BYTES), number(&out, 0, 2), varint(&out, 2 * record), varint(&out, 1);
        varint(&out, 2 * VALUE_BYTES), put(&out, value, VALUE_BYTES), varint(&out, 0);
    }
    uint32_t crc = htonl(crc32c(out.data + start + CRC_END, BATCH_BYTES - CRC_END));
    memcpy(out.data + start + CRC_END - 4, &crc, 4);
}

static int partition_of(const Producer *producer, int batch) {
    return (producer->first_partition + batch) % partition_count;
}

static void send_to(Producer *producer, int broker) {
    producer->in_flight++;
    send_out(producer->sockets[broker]);
}

/* Sends one request with the unacknowledged batches of the partitions that a broker leads, if there are any. */
static void produce(Producer *producer, int broker) {
    int batches[BATCHES], count = 0;
    for (int batch = 0; batch < BATCHES; batch++) {
        if (producer->unacknowledged >> batch & 1 && leaders[partition_of(producer, batch)] == broker) batches[count++] = batch;
    }
    if (!count) return;
    begin(&out, PRODUCE, 12, 1), compact(&out, producer->name), number(&out, -1, 2), number(&out, TIMEOUT_MS, 4);
    varint(&out, 2), compact(&out, topic), varint(&out, count + 1);
    for (int i = 0; i < count; i++) {
        number(&out, partition_of(producer, batches[i]), 4), put_batch(producer, batches[i]), varint(&out, 0);
    }
    varint(&out, 0), varint(&out, 0);
    send_to(producer, broker);
}

/* Sends the requests of a step, for the first time or as a retry. */
static void perform(Producer *producer, Step step) {
    producer->step = step, producer->must_retry = producer->has_failed = 0;
    if (step == PRODUCING) {
        for (int broker = 0; broker < MAX_BROKERS; broker++) produce(producer, broker);
        return;
    }
    if (step == INITIALIZING) {
        begin(&out, INIT_PRODUCER_ID, 5, 1), compact(&out, producer->name), number(&out, TIMEOUT_MS, 4);
        number(&out, -1, 8), number(&out, -1, 2);
    } else {
        begin(&out, END_TXN, 5, 1), compact(&out, producer->name), number(&out, producer->id, 8);
        number(&out, producer->epoch, 2), number(&out, !producer->aborts, 1);
    }
    varint(&out, 0);
    send_to(producer, producer->coordinator);
}

static void start_transaction(Producer *producer) {
    producer->transaction = ++transactions, producer->began_at = now(), producer->is_due = 0;
    producer->first_partition = (producer->first_partition + BATCHES) % partition_count;
    producer->unacknowledged = (1 << BATCHES) - 1;
    busy++;
    perform(producer, PRODUCING);
}

/* The following functions handle the responses. */

static void on_error(Producer *producer, int error) {
    switch (error) {
    case UNKNOWN_PARTITION: case NO_LEADER: case NOT_LEADER:
        refresh_metadata();
        break;
    case UNAVAILABLE: case NOT_COORDINATOR:
        find_coordinator(producer);
        break;
    case TIMED_OUT: case LOADING: case NOT_ENOUGH_REPLICAS: case NOT_ENOUGH_REPLICAS_AFTER_APPEND: case CONCURRENT:
        break;
    default:
        if (errors++ < 10) fprintf(stderr, PROGRAM ": %s: error code %d\n", producer->name, error);
        producer->has_failed = 1;
    }
    producer->must_retry = 1;
}

static void skip_compact(const char **at) {
    uint32_t size = take_varint(at);
    if (size) *at += size - 1;
}

static void skip_tags(const char **at) {
    for (uint32_t count = take_varint(at); count > 0; count--) {
        take_varint(at);
        uint32_t size = take_varint(at);
        *at += size;
    }
}

static void on_produce(Producer *producer, const char *at) {
    int error = NONE;
    take_varint(&at), skip_compact(&at);
    for (uint32_t count = take_varint(&at); count > 1; count--) {
        int batch = ((int)take(&at, 4) - producer->first_partition + partition_count) % partition_count;
        int code = (int)take(&at, 2);
        if (code == NONE) producer->unacknowledged &= ~(1u << batch);
        else error = code;
        at += 3 * 8; /* base offset, append time, log start offset */
        for (uint32_t records = take_varint(&at); records > 1; records--) at += 4, skip_compact(&at), skip_tags(&at);
        skip_compact(&at), skip_tags(&at);
    }
    if (error) on_error(producer, error);
}

/* The responses of InitProducerId and EndTxn have the same fields. */
static void on_coordinator(Producer *producer, const char *at) {
    at += 4; /* throttle */
    int error = (int)take(&at, 2);
    if (error) on_error(producer, error);
    else producer->id = take(&at, 8), producer->epoch = (int)take(&at, 2);
}

static void on_commit(const Producer *producer) {
    double at = now(), commit = at - producer->ending_at, whole = at - producer->began_at;
    put(&commit_samples, &commit, sizeof commit), put(&transaction_samples, &whole, sizeof whole);
    committed++;
    for (int i = 0; i < BATCHES * RECORDS; i++) digest += record_hash(producer, i / RECORDS, i % RECORDS);
}

/* After an error that is not retriable, the producer initializes again, which aborts its transaction. */
static void retry_later(Producer *producer) {
    if (producer->has_failed) producer->step = INITIALIZING;
    else retries++;
    producer->retry_at = now() + BACKOFF_S, producer->next_retry = NULL;
    if (first_retry) last_retry->next_retry = producer;
    else first_retry = producer;
    last_retry = producer;
}

static void on_response(Producer *producer, const char *at) {
    skip_tags(&at);
    if (producer->step == PRODUCING) on_produce(producer, at);
    else on_coordinator(producer, at);
    if (--producer->in_flight) return;
    if (producer->must_retry) {
        retry_later(producer);
    } else if (producer->step == PRODUCING) {
        producer->ending_at = now();
        perform(producer, ENDING);
    } else {
        if (producer->step == ENDING && !producer->aborts) on_commit(producer);
        producer->step = IDLE, busy--;
        if (producer->is_due) start_transaction(producer);
    }
}

/* Waits for responses, at most until a deadline, and handles them and the retries that are due. */
static void poll_until(double deadline) {
    if (first_retry && first_retry->retry_at < deadline) deadline = first_retry->retry_at;
    double left = deadline - now();
    if (left < 0) left = 0;
    struct timespec timeout = {(time_t)left, (long)((left - (time_t)left) * 1e9)};
    struct epoll_event events[64];
    int ready = epoll_pwait2(epoll, events, 64, &timeout, NULL);
    if (ready < 0 && errno != EINTR) fail("epoll", strerror(errno));
    for (int i = 0; i < ready; i++) on_response(&producers[events[i].data.u64 >> 32], receive((int)events[i].data.u64));
    for (double at = now(); first_retry && first_retry->retry_at <= at; first_retry = first_retry->next_retry) {
        perform(first_retry, first_retry->step);
    }
}

/* Starts transactions on schedule for some seconds. A producer that is late does not make up for missed ones. */
static void run(double seconds) {
    double begin_at = now(), gap = INTERVAL_S / producer_count;
    for (long turn = 0; turn * gap < seconds; poll_until(begin_at + turn * gap)) {
        for (double elapsed = now() - begin_at; turn * gap <= elapsed; turn++) {
            Producer *producer = &producers[turn % producer_count];
            if (producer->step == IDLE) start_transaction(producer);
            else producer->is_due = 1;
        }
    }
}

static void wait_idle(void) {
    for (double deadline = now() + SETTLE_S; busy; poll_until(deadline)) {
        if (now() > deadline) fail("producers", "still busy after two minutes");
    }
}

/* InitProducerId succeeds only after all markers of the previous transaction are written. */
static void initialize_all(void) {
    for (int i = 0; i < producer_count; i++) busy++, perform(&producers[i], INITIALIZING);
    wait_idle();
}

static void print_quantiles(const char *name, Bytes *bytes) {
    double *samples = (double *)bytes->data;
    long count = bytes->used / sizeof *samples;
    if (!count) fail("measurement", "no transaction committed");
    sort_samples(samples, count);
    printf("\"%s_p50_us\":%.0f,\"%s_p99_us\":%.0f,", name, quantile_us(samples, count, 0.5), name, quantile_us(samples, count, 0.99));
}

static void measure(double seconds) {
    long before = committed;
    double begin_at = now(), cpu = own_cpu();
    commit_samples.used = transaction_samples.used = retries = 0;
    printf("{\"warmup_commits\":%ld}\n", committed), fflush(stdout);
    run(seconds);
    double took = now() - begin_at, used = own_cpu() - cpu;
    printf("{"), print_quantiles("commit", &commit_samples), print_quantiles("transaction", &transaction_samples);
    printf("\"commits\":%ld,\"seconds\":%.3f,\"retries\":%ld,\"client_cpu_s\":%.3f}\n", committed - before, took, retries, used);
    fflush(stdout);
}

int main(int argc, char **argv) {
    if (argc != 7) fail("usage", "HOST PORT TOPIC PRODUCERS WARMUP_SECONDS SECONDS");
    bootstrap = dial(argv[1], atoi(argv[2])), epoll = epoll_create1(0);
    topic = argv[3], producer_count = atoi(argv[4]);
    producers = calloc(producer_count, sizeof *producers);
    for (int i = 0; i < producer_count; i++) {
        snprintf(producers[i].name, sizeof producers[i].name, "%s-%d", topic, i);
        producers[i].first_partition = i;
        find_coordinator(&producers[i]);
    }
    refresh_metadata();
    initialize_all();
    run(atof(argv[5]));
    measure(atof(argv[6]));
    wait_idle();
    for (int i = 0; i < producer_count; i++) producers[i].aborts = 1, start_transaction(&producers[i]);
    wait_idle();
    initialize_all();
    printf("{\"messages\":%ld,\"digest\":\"%016llx\",\"errors\":%ld}\n", committed * BATCHES * RECORDS, (unsigned long long)digest, errors);
    return 0;
}
