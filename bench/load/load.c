/*
 * load: one librdkafka client that produces, consumes or measures latencies, and prints one line of JSON.
 *
 *   load produce  BROKERS TOPIC PARTITIONS SIZE COUNT [key=value...]
 *   load consume  BROKERS TOPIC PARTITIONS COUNT      [key=value...]
 *   load latency  BROKERS TOPIC PARTITIONS SIZE RATE SECONDS [key=value...]
 *   load turns    BROKERS TOPIC PARTITIONS SIZE SECONDS [key=value...]
 *   load digest   BROKERS TOPIC PARTITIONS [key=value...]
 *
 * turns produces for SECONDS and prints a line for each line on standard input. With a transactional.id, each turn is
 * one transaction. digest reads to the end and sums the first 8 bytes of the values.
 *
 * key=value are librdkafka's settings; the additional keys=N gives each record one of N keys, and offset=N
 * makes a consumer begin there.
 * Payloads do not compress and are not copied.
 */
#include <errno.h>
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "clock.h"
#include "quantile.h"

#define BATCH 1000
#define PAYLOADS 4096
/* Long enough to fill the queue of a producer. */
#define FILL_SECONDS 0.1

static void fail(const char *what, const char *why) {
    fprintf(stderr, "load: %s: %s\n", what, why);
    exit(1);
}

/* A pool of bytes that do not compress; a record is a window into it. */
static char *random_bytes(size_t size) {
    char *bytes = malloc(size);
    uint64_t state = 88172645463325252ULL;
    for (size_t i = 0; i + 8 <= size; i += 8) {
        state ^= state << 13, state ^= state >> 7, state ^= state << 17;
        memcpy(bytes + i, &state, 8);
    }
    return bytes;
}

static atomic_long failed, answered;

static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client, (void)opaque;
    atomic_fetch_add(&answered, 1);
    if (message->err) {
        if (atomic_fetch_add(&failed, 1) == 0) fprintf(stderr, "load: %s\n", rd_kafka_err2str(message->err));
    }
}

static long keys;
static int64_t first_offset = RD_KAFKA_OFFSET_BEGINNING;

static rd_kafka_conf_t *settings(const char *brokers, int count, char **pairs) {
    char error[512];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_conf_set(conf, "bootstrap.servers", brokers, error, sizeof error);
    for (int i = 0; i < count; i++) {
        char *value = strchr(pairs[i], '=');
        if (!value) fail(pairs[i], "is not key=value");
        *value++ = 0;
        if (!strcmp(pairs[i], "keys")) {
            keys = atol(value);
            continue;
        }
        if (!strcmp(pairs[i], "offset")) {
            first_offset = atoll(value);
            continue;
        }
        if (rd_kafka_conf_set(conf, pairs[i], value, error, sizeof error) != RD_KAFKA_CONF_OK) fail(pairs[i], error);
    }
    return conf;
}

static rd_kafka_t *client(rd_kafka_type_t type, rd_kafka_conf_t *conf) {
    char error[512];
    rd_kafka_t *client = rd_kafka_new(type, conf, error, sizeof error);
    if (!client) fail("librdkafka", error);
    return client;
}

static void result(const char *name, long messages, double bytes, double seconds, double cpu) {
    printf("{\"command\":\"%s\",\"messages\":%ld,\"bytes\":%.0f,\"seconds\":%.3f,\"mb_per_s\":%.2f,\"messages_per_s\":%.0f,"
           "\"client_cpu_s\":%.3f,\"failed\":%ld}\n",
           name, messages, bytes, seconds, bytes / 1e6 / seconds, messages / seconds, cpu, atomic_load(&failed));
}

/* A producer of records of one size that reports only failed deliveries. */
typedef struct {
    rd_kafka_t *rk;
    rd_kafka_topic_t *topic;
    int partitions;
    size_t size;
    char *pool;
    long sent;
} Producer;

/* The arguments are BROKERS TOPIC PARTITIONS SIZE from index 2, and the settings from index 7. */
static Producer new_producer(int argc, char **argv) {
    rd_kafka_conf_t *conf = settings(argv[2], argc - 7, argv + 7);
    char error[512];
    rd_kafka_conf_set(conf, "delivery.report.only.error", "true", error, sizeof error);
    rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
    Producer producer = {.rk = client(RD_KAFKA_PRODUCER, conf), .partitions = atoi(argv[4]), .size = atol(argv[5])};
    producer.topic = rd_kafka_topic_new(producer.rk, argv[3], NULL);
    producer.pool = random_bytes(PAYLOADS + producer.size + 8);
    return producer;
}

/* Enqueues up to BATCH records for the next partition, and waits while the queue is full. */
static void enqueue(Producer *producer, int wanted) {
    static rd_kafka_message_t batch[BATCH];
    static char names[BATCH][32];
    long sent = producer->sent;
    for (int i = 0; i < wanted; i++) {
        batch[i].payload = producer->pool + ((sent + i) * 16) % PAYLOADS;
        batch[i].len = producer->size;
        if (keys) {
            unsigned long number = (unsigned long)(sent + i) * 11400714819323198485ul;
            batch[i].key = names[i];
            batch[i].key_len = snprintf(names[i], sizeof names[i], "key-%012lu", (number >> 20) % keys);
        }
    }
    int done = 0, partition = (int)(sent / BATCH % producer->partitions);
    while (done < wanted) {
        int some = rd_kafka_produce_batch(producer->topic, partition, 0, batch + done, wanted - done);
        if (some == 0 && batch[done].err != RD_KAFKA_RESP_ERR__QUEUE_FULL) fail("produce", rd_kafka_err2str(batch[done].err));
        if (some == 0) rd_kafka_poll(producer->rk, 5);
        done += some;
    }
    producer->sent += wanted;
    rd_kafka_poll(producer->rk, 0);
}

static void flush(Producer *producer) {
    if (rd_kafka_flush(producer->rk, 300000)) fail("flush", "records were left after five minutes");
}

/* Prints the result since a wall time and a CPU time, and returns the exit code. */
static int finish(Producer *producer, const char *name, double begin, double cpu) {
    result(name, producer->sent, (double)producer->sent * producer->size, now() - begin, own_cpu() - cpu);
    rd_kafka_topic_destroy(producer->topic);
    rd_kafka_destroy(producer->rk);
    return atomic_load(&failed) != 0;
}

static int produce(int argc, char **argv) {
    if (argc < 7) fail("usage", "produce BROKERS TOPIC PARTITIONS SIZE COUNT");
    Producer producer = new_producer(argc, argv);
    long count = atol(argv[6]);
    double begin = now(), cpu = own_cpu();
    while (producer.sent < count) enqueue(&producer, count - producer.sent < BATCH ? (int)(count - producer.sent) : BATCH);
    flush(&producer);
    return finish(&producer, "produce", begin, cpu);
}

static void check(const char *what, rd_kafka_error_t *error) {
    if (error) fail(what, rd_kafka_error_string(error));
}

/* Produces to each partition in turn for some seconds. */
static void produce_for(Producer *producer, double seconds) {
    for (double deadline = now() + seconds; now() < deadline;) enqueue(producer, BATCH);
}

/* Returns the records per second of a whole transaction, including the drain of the queue and the commit. */
static double transactional_turn(Producer *producer, double seconds) {
    double begin = now();
    check("begin", rd_kafka_begin_transaction(producer->rk));
    produce_for(producer, seconds);
    check("commit", rd_kafka_commit_transaction(producer->rk, -1));
    return producer->sent / (now() - begin);
}

/* Returns the records per second while the queue is full, because a plain producer never has to drain it. */
static double plain_turn(Producer *producer, double seconds) {
    produce_for(producer, FILL_SECONDS);
    long delivered = producer->sent - rd_kafka_outq_len(producer->rk);
    double begin = now();
    produce_for(producer, seconds);
    double rate = (producer->sent - rd_kafka_outq_len(producer->rk) - delivered) / (now() - begin);
    flush(producer);
    return rate;
}

static int turns(int argc, char **argv) {
    if (argc < 7) fail("usage", "turns BROKERS TOPIC PARTITIONS SIZE SECONDS");
    Producer producer = new_producer(argc, argv);
    size_t id_size = 0;
    rd_kafka_conf_get(rd_kafka_conf(producer.rk), "transactional.id", NULL, &id_size);
    int is_transactional = id_size > 1;
    if (is_transactional) check("init", rd_kafka_init_transactions(producer.rk, 120000));
    while (getchar() != EOF) {
        producer.sent = 0;
        double rate = (is_transactional ? transactional_turn : plain_turn)(&producer, atof(argv[6]));
        printf("{\"bytes\":%.0f,\"mb_per_s\":%.2f,\"failed\":%ld}\n", (double)producer.sent * producer.size,
               rate * producer.size / 1e6, atomic_load(&failed));
        fflush(stdout);
    }
    _exit(0);
}

/* Returns a queue that receives all partitions of a topic from the beginning. */
static rd_kafka_queue_t *consume_all(rd_kafka_conf_t *conf, const char *name, int partitions) {
    rd_kafka_t *rk = client(RD_KAFKA_CONSUMER, conf);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(rk, name, NULL);
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    for (int i = 0; i < partitions; i++) {
        if (rd_kafka_consume_start_queue(topic, i, first_offset, queue)) fail("consume", "start");
    }
    return queue;
}

static int digest(int argc, char **argv) {
    if (argc < 5) fail("usage", "digest BROKERS TOPIC PARTITIONS");
    int unfinished = atoi(argv[4]);
    rd_kafka_conf_t *conf = settings(argv[2], argc - 5, argv + 5);
    char error[512];
    rd_kafka_conf_set(conf, "enable.partition.eof", "true", error, sizeof error);
    rd_kafka_queue_t *queue = consume_all(conf, argv[3], unfinished);
    unsigned long long sum = 0, head;
    long seen = 0;
    while (unfinished) {
        rd_kafka_message_t *message = rd_kafka_consume_queue(queue, 30000);
        if (!message) fail("digest", "no records for 30 s");
        if (message->err == RD_KAFKA_RESP_ERR__PARTITION_EOF) unfinished--;
        else if (message->err) fail("digest", rd_kafka_message_errstr(message));
        else if (message->len < sizeof head) fail("digest", "a value is shorter than 8 bytes");
        else memcpy(&head, message->payload, sizeof head), sum += head, seen++;
        rd_kafka_message_destroy(message);
    }
    printf("{\"messages\":%ld,\"digest\":\"%016llx\"}\n", seen, sum), fflush(stdout);
    _exit(0);
}

static int consume(int argc, char **argv) {
    if (argc < 6) fail("usage", "consume BROKERS TOPIC PARTITIONS COUNT");
    long count = atol(argv[5]), seen = 0;
    rd_kafka_queue_t *queue = consume_all(settings(argv[2], argc - 6, argv + 6), argv[3], atoi(argv[4]));
    rd_kafka_message_t **batch = calloc(BATCH, sizeof *batch);
    double begin = now(), cpu = own_cpu(), bytes = 0, last = begin;
    while (seen < count) {
        ssize_t some = rd_kafka_consume_batch_queue(queue, 1000, batch, BATCH);
        for (ssize_t i = 0; i < some; i++) {
            if (!batch[i]->err) seen++, bytes += batch[i]->len;
            rd_kafka_message_destroy(batch[i]);
        }
        if (some > 0) last = now();
        if (now() - last > 30) fail("consume", "no records for 30 s");
    }
    double seconds = now() - begin;
    result("consume", seen, bytes, seconds, own_cpu() - cpu);
    fflush(stdout);
    _exit(0);
}

/* Latency: each record carries the time it was due as its opaque. */
static double *samples;
static atomic_long taken;
static long room;
static atomic_int stopping;

static void on_latency(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client, (void)opaque;
    uint64_t due;
    memcpy(&due, &message->_private, sizeof due);
    double seconds = now() - due / 1e9;
    long index = atomic_fetch_add(&taken, 1);
    if (index < room) samples[index] = seconds;
    if (message->err) atomic_fetch_add(&failed, 1);
}

static void *poll_forever(void *rk) {
    while (!atomic_load(&stopping)) rd_kafka_poll(rk, 50);
    return NULL;
}

static int latency(int argc, char **argv) {
    if (argc < 8) fail("usage", "latency BROKERS TOPIC PARTITIONS SIZE RATE SECONDS");
    int partitions = atoi(argv[4]);
    size_t size = atol(argv[5]);
    long rate = atol(argv[6]);
    room = rate * atol(argv[7]);
    samples = calloc(room, sizeof *samples);
    rd_kafka_conf_t *conf = settings(argv[2], argc - 8, argv + 8);
    rd_kafka_conf_set_dr_msg_cb(conf, on_latency);
    rd_kafka_t *rk = client(RD_KAFKA_PRODUCER, conf);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(rk, argv[3], NULL);
    char *pool = random_bytes(PAYLOADS + size + 8);
    pthread_t poller;
    pthread_create(&poller, NULL, poll_forever, rk);
    double begin = now() + 0.01, cpu = own_cpu();
    for (long i = 0; i < room; i++) {
        double due = begin + (double)i / rate;
        struct timespec t = {(time_t)due, (long)((due - (time_t)due) * 1e9)};
        while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &t, NULL) == EINTR) {
        }
        uint64_t stamp = (uint64_t)(due * 1e9);
        void *opaque;
        memcpy(&opaque, &stamp, sizeof opaque);
        if (rd_kafka_produce(topic, i % partitions, 0, pool + (i * 16) % PAYLOADS, size, NULL, 0, opaque)) {
            atomic_fetch_add(&failed, 1), atomic_fetch_add(&taken, 1);
        }
    }
    rd_kafka_flush(rk, 30000);
    double seconds = now() - begin;
    atomic_store(&stopping, 1);
    pthread_join(poller, NULL);
    long count = atomic_load(&taken) < room ? atomic_load(&taken) : room;
    sort_samples(samples, count);
    printf("{\"command\":\"latency\",\"messages\":%ld,\"seconds\":%.3f,\"p50_us\":%.0f,\"p99_us\":%.0f,\"p999_us\":%.0f,"
           "\"max_us\":%.0f,\"client_cpu_s\":%.3f,\"failed\":%ld}\n",
           count, seconds, quantile_us(samples, count, 0.5), quantile_us(samples, count, 0.99),
           quantile_us(samples, count, 0.999), quantile_us(samples, count, 1), own_cpu() - cpu, atomic_load(&failed));
    return atomic_load(&failed) != 0;
}

int main(int argc, char **argv) {
    if (argc > 1 && !strcmp(argv[1], "produce")) return produce(argc, argv);
    if (argc > 1 && !strcmp(argv[1], "consume")) return consume(argc, argv);
    if (argc > 1 && !strcmp(argv[1], "latency")) return latency(argc, argv);
    if (argc > 1 && !strcmp(argv[1], "turns")) return turns(argc, argv);
    if (argc > 1 && !strcmp(argv[1], "digest")) return digest(argc, argv);
    fprintf(stderr, "usage: load produce|consume|latency|turns|digest ...\n");
    return 2;
}
