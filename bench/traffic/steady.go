package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A load is an open loop: each value starts with the record's number, which determines when it is due.
// The first records prime every partition from every producer, the next warm up, and the rest are measured.
type load struct {
	topics                     []string
	primingEnd, warmupEnd, end int
	// The load starts when the first record after priming is due.
	start time.Time
	// With -gated, each line of input ends a phase.
	gate <-chan struct{}

	acknowledged, delivered, produceRequests, fetchRequests atomic.Int64

	// The mutex guards the fields below it.
	mutex                      sync.Mutex
	ackLatency, deliverLatency []time.Duration
	lastAck                    []time.Time
	longestGap                 time.Duration
	lag                        lag
}

// A lag holds each record's time of delivery minus that of its acknowledgement. Without -copy-at it is nil.
type lag []time.Duration

func (l lag) add(number int, term time.Duration) {
	if l != nil {
		l[number] += term
	}
}

func steady() {
	l := &load{primingEnd: *producers * *partitions, lastAck: make([]time.Time, *partitions)}
	l.warmupEnd = l.primingEnd + int(*warmup*(*rate))
	l.end = l.warmupEnd + int(*seconds*(*rate))
	if *gated {
		l.gate, l.warmupEnd = inputLines(), l.end
	}
	if *copyAt != "" {
		l.lag = make(lag, l.end)
	}
	clients := l.connect()
	for number := range l.primingEnd {
		l.produce(clients[number / *partitions], number, number%*partitions)
	}
	l.await(l.primingEnd)
	l.mutex.Lock()
	l.start = time.Now()
	l.mutex.Unlock()

	if *gated {
		report(map[string]any{"event": "ready"})
	}
	l.pace(clients, l.primingEnd, &l.warmupEnd)
	report(map[string]any{"event": "begin"})
	before, begin := l.counters(), time.Now()
	l.pace(clients, l.warmupEnd, &l.end)
	result := map[string]any{}
	for name, value := range l.counters() {
		result[name] = (value - before[name]) / time.Since(begin).Seconds()
	}
	report(map[string]any{"event": "end"})

	l.await(l.end)
	result["ack_p50_ms"], result["ack_p99_ms"] = percentileMs(l.ackLatency, 50), percentileMs(l.ackLatency, 99)
	result["e2e_p99_ms"], result["gap_s"] = percentileMs(l.deliverLatency, 99), l.longestGap.Seconds()
	if l.lag != nil {
		measured := l.lag[l.warmupEnd:l.end]
		result["lag_p50_ms"], result["lag_p99_ms"] = percentileMs(measured, 50), percentileMs(measured, 99)
	}
	report(result)
}

// connect starts the consumers and returns the producers.
func (l *load) connect() (clients []*kgo.Client) {
	admin := kadm.NewClient(newClient())
	defer admin.Close()
	admin.SetTimeoutMillis(int32(timeout.Milliseconds()))
	l.topics = createTopics(admin)
	seeds := kgo.SeedBrokers(strings.Split(cmp.Or(*copyAt, *bootstrap), ",")...)
	consumed := kadm.NewClient(newClient(seeds))
	defer consumed.Close()
	offsets := endOffsets(consumed, l.topics)
	for range *consumers {
		go l.consume(newClient(seeds, kgo.ConsumePartitions(offsets), kgo.WithHooks(l)))
	}
	for range *producers {
		clients = append(clients, newClient(kgo.MaxBufferedRecords(l.end), kgo.WithHooks(l)))
	}
	return clients
}

func (l *load) due(number int) time.Time {
	return l.start.Add(duration(float64(number-l.primingEnd) / *rate))
}

// pace sends the records of a phase, and lowers its end if the gate ends it.
func (l *load) pace(clients []*kgo.Client, first int, end *int) {
	timer := newTimer()
	defer timer.file.Close()
	for number := first; number < *end; number++ {
		timer.sleepUntil(l.due(number))
		l.produce(clients[number%len(clients)], number, rand.IntN(*partitions))
		select {
		case <-l.gate:
			l.mutex.Lock()
			*end = number + 1
			l.mutex.Unlock()
			return
		default:
		}
	}
	if *gated {
		log.Fatal("no line of input arrived within -seconds")
	}
	timer.sleepUntil(l.due(*end))
}

func (l *load) produce(client *kgo.Client, number, partition int) {
	record := &kgo.Record{
		Topic:     l.topics[partition/partitionsPerTopic],
		Partition: int32(partition % partitionsPerTopic),
		Key:       binary.BigEndian.AppendUint64(nil, rand.Uint64()),
		Value:     make([]byte, *recordBytes),
	}
	binary.BigEndian.PutUint64(record.Value, uint64(number))
	client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
		check(err)
		l.mutex.Lock()
		defer l.mutex.Unlock()
		now := time.Now()
		if number >= l.warmupEnd {
			l.ackLatency = append(l.ackLatency, now.Sub(l.due(number)))
			l.lag.add(number, -now.Sub(l.due(number)))
			l.longestGap = max(l.longestGap, now.Sub(l.lastAck[partition]))
		}
		l.lastAck[partition] = now
		l.acknowledged.Add(1)
	})
}

func poll(client *kgo.Client) kgo.Fetches {
	fetches := client.PollFetches(context.Background())
	fetches.EachError(func(topic string, partition int32, err error) {
		log.Printf("fetching %s-%d: %v", topic, partition, err)
	})
	return fetches
}

func (l *load) consume(client *kgo.Client) {
	seen := make([]bool, l.end)
	for {
		fetches := poll(client)
		now := time.Now()
		l.mutex.Lock()
		fetches.EachRecord(func(record *kgo.Record) {
			if len(record.Value) != *recordBytes || binary.BigEndian.Uint64(record.Value) >= uint64(l.end) {
				log.Fatalf("%s-%d has a foreign record at offset %d", record.Topic, record.Partition, record.Offset)
			}
			number := int(binary.BigEndian.Uint64(record.Value))
			if seen[number] {
				log.Fatalf("record %d was delivered twice", number)
			}
			seen[number] = true
			if number >= l.warmupEnd {
				l.deliverLatency = append(l.deliverLatency, now.Sub(l.due(number)))
				l.lag.add(number, now.Sub(l.due(number)))
			}
			l.delivered.Add(1)
		})
		l.mutex.Unlock()
	}
}

// await fails the run unless so many records are acknowledged and reach every consumer.
func (l *load) await(count int) {
	deadline, deliveries := time.Now().Add(*timeout), int64(count)*int64(*consumers)
	for l.acknowledged.Load() < int64(count) || l.delivered.Load() < deliveries {
		if time.Now().After(deadline) {
			log.Fatalf("%d of %d acknowledgements and %d of %d deliveries arrived",
				l.acknowledged.Load(), count, l.delivered.Load(), deliveries)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// counters returns running totals, each under the name of its rate.
func (l *load) counters() map[string]float64 {
	return map[string]float64{
		"cores":          brokerCPUSeconds(),
		"client_cores":   cpuSeconds(os.Getpid()),
		"acks_per_s":     float64(l.acknowledged.Load()),
		"produces_per_s": float64(l.produceRequests.Load()),
		"fetches_per_s":  float64(l.fetchRequests.Load()),
	}
}

func (l *load) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	switch kmsg.Key(key) {
	case kmsg.Produce:
		l.produceRequests.Add(1)
	case kmsg.Fetch:
		l.fetchRequests.Add(1)
	}
}

func percentileMs(latencies []time.Duration, percent int) float64 {
	if len(latencies) == 0 {
		return 0
	}
	slices.Sort(latencies)
	return 1000 * latencies[len(latencies)*percent/100].Seconds()
}
