// Traffic generates loads that resemble production with franz-go, and reports them as lines of JSON.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"log"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	mode        = flag.String("mode", "steady", "steady: produce at a rate and consume; fill: write -records; backfill: reread; touch: write to each partition once, after a line of input; queue, delay: a share group on an existing, empty topic; jobs: workers on one partition or quorum queue; cycle: senders and workers on an empty queue; workers: share consumers with default settings; relay: delay the requests to an object store; download: get objects")
	bootstrap   = flag.String("bootstrap", "", "comma-separated addresses of brokers, or the address of an object store (required)")
	copyAt      = flag.String("copy-at", "", "brokers with a copy of the topic, where steady consumes and measures the lag")
	gated       = flag.Bool("gated", false, "steady measures from one line of input to the next, which must arrive within -seconds")
	authority   = flag.String("ca", "", "PEM file of a certificate authority; enables TLS")
	topic       = flag.String("topic", "live", "topic, which steady creates with three replicas if it is missing")
	partitions  = flag.Int("partitions", 6, "partitions; beyond 5,000 they continue in TOPIC-1, TOPIC-2 and so on")
	producers   = flag.Int("producers", 1, "producers, each with its own connections")
	consumers   = flag.Int("consumers", 1, "consumers that each read everything, or share a queue; backfill has one per partition")
	rate        = flag.Float64("rate", 500, "records a second over all producers")
	recordBytes = flag.Int("record-bytes", 1000, "size of a value, at least 8")
	lingerMs    = flag.Int("linger-ms", 0, "linger of the producers")
	records     = flag.Int("records", 100_000, "records that fill writes")
	warmup      = flag.Float64("warmup-seconds", 1, "load before the measurement")
	seconds     = flag.Float64("seconds", 10, "measured time")
	timeout     = flag.Duration("timeout", 2*time.Minute, "longest wait for the set-up, and for outstanding records")
	eager       = flag.Bool("eager-retries", false, "retry and refresh metadata after 10 ms, to measure a failover")
	work        = flag.Duration("work", 0, "time that a consumer of queue, jobs or workers spends on a record")
	confirmEach = flag.Bool("confirm-each", false, "in a share group of queue, jobs or cycle, wait for the confirmation of each acknowledgement")
	waiting     = flag.Int("waiting", 0, "messages that delay first schedules for an hour later or more, or the backlog of cycle")
	prefetch    = flag.Int("prefetch", 1, "records that a worker of jobs or cycle holds at a time, and that a sender of cycle sends at a time")
	keys        = flag.Int("keys", 0, "random keys in jobs, whose order is then checked")
	refillStep  = flag.Int64("refill-records", 100, "fewest records that jobs adds to its backlog at a time")
	compress    = flag.Bool("zstd", false, "in jobs, produce compressed batches of up to 1 MB")
	useAMQP     = flag.Bool("amqp", false, "in jobs and cycle, -bootstrap has nodes of RabbitMQ")
	useSQS      = flag.Bool("sqs", false, "in cycle, -bootstrap has SQS listeners that need no signature")
	paced       = flag.Bool("paced", false, "cycle sends at -rate and measures the latency, instead of running at its highest rate")
	holdBack    = flag.Duration("request-delay", 0, "time that relay adds to each request")
	hostHeader  = flag.String("host-header", "", "host for which the paths of download are signed")
	pids        = flag.String("pids", "", "comma-separated ids of the processes whose CPU is reported as cores")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	run := map[string]func(){"steady": steady, "fill": fill, "backfill": backfill, "touch": touch, "queue": queue, "delay": delay, "jobs": jobs, "cycle": cycle, "workers": workers, "relay": relay, "download": download}[*mode]
	switch {
	case run == nil || *bootstrap == "" || flag.NArg() > 0:
		flag.Usage()
		os.Exit(2)
	case min(*partitions, *producers) < 1 || *recordBytes < 8:
		log.Fatal("-partitions and -producers must be at least 1, and -record-bytes at least 8")
	case *consumers < 0 || *consumers == 0 && *mode != "steady":
		log.Fatal("-consumers must be at least 1, or 0 in steady")
	case *copyAt != "" && *consumers != 1:
		log.Fatal("-copy-at needs exactly one consumer")
	case *work < 0 || *waiting < 0:
		log.Fatal("-work and -waiting must not be negative")
	case *prefetch < 1 || *keys < 0 || *refillStep < 1:
		log.Fatal("-prefetch and -refill-records must be at least 1, and -keys must not be negative")
	case *rate <= 0 || *warmup < 0 || *seconds*(*rate) < 1:
		log.Fatal("-rate and -seconds must give at least one record, and -warmup-seconds must not be negative")
	}
	// The client shares the machine with the brokers, so it spends memory to save CPU.
	debug.SetGCPercent(800)
	run()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func report(fields map[string]any) {
	check(json.NewEncoder(os.Stdout).Encode(fields))
}

// inputLines signals each line of the standard input, and its end.
func inputLines() <-chan struct{} {
	lines := make(chan struct{})
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(os.Stdin); scanner.Scan(); {
			lines <- struct{}{}
		}
	}()
	return lines
}

func duration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second))
}

func newClient(extra ...kgo.Opt) *kgo.Client {
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(*bootstrap, ",")...),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(time.Duration(*lingerMs) * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.UnknownTopicRetries(-1),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.DisableClientMetrics(),
	}
	if *eager {
		const backoff = 10 * time.Millisecond
		options = append(options, kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	}
	if *authority != "" {
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM(must(os.ReadFile(*authority))) {
			log.Fatalf("%s has no certificate", *authority)
		}
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	return must(kgo.NewClient(append(options, extra...)...))
}
