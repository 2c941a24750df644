package main

import (
	"context"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	recordsPerFetch = 10
	// The first members give up their surplus partitions within an assignment interval and a heartbeat.
	rebalanceTime = 2 * time.Second
	// Each partition is refilled to its backlog in steps, with the batch size of the Java producer.
	backlogRecords, refillRecords, refillBatchBytes = 10_000, 1000, 16 << 10
)

// A workQueue is a closed loop: the consumers of one share group work on a backlog that never runs out.
type workQueue struct {
	activeConsumers      atomic.Int64
	processedByPartition []atomic.Int64

	// The mutex guards the latencies.
	mutex      sync.Mutex
	ackLatency []time.Duration
}

func queue() {
	q := &workQueue{processedByPartition: make([]atomic.Int64, *partitions)}
	client := newClient(kgo.ProducerLinger(5*time.Millisecond), kgo.ProducerBatchMaxBytes(refillBatchBytes))
	prepareShareGroup(client)
	isWarmingUp.Store(true)
	go q.refill(client)
	for range *consumers {
		go q.consume(newShareConsumer(kgo.ShareMaxRecords(recordsPerFetch), kgo.ShareMaxRecordsStrict()))
	}
	awaitCount("consumers received a record", q.activeConsumers.Load, *consumers)
	if *partitions > 1 {
		time.Sleep(rebalanceTime)
	}
	time.Sleep(duration(*warmup))
	isWarmingUp.Store(false)

	bytesBefore, recordsBefore := shareStateBytes(client), q.processed()
	result := q.measure()
	written := shareStateBytes(client) - bytesBefore
	if written <= 0 {
		log.Fatalf("__share_group_state grew by %d bytes: it was cleaned, or nothing was acknowledged", written)
	}
	result["state_bytes_per_1000"] = 1000 * float64(written) / (q.processed() - recordsBefore)
	report(result)
}

func (q *workQueue) measure() map[string]any {
	q.takeLatencies()
	result := measureRates(q.counters)
	if latencies := q.takeLatencies(); len(latencies) > 0 {
		result["p50_ms"], result["p99_ms"] = percentileMs(latencies, 50), percentileMs(latencies, 99)
	}
	return result
}

// measureRates waits for the measured time, and returns the growth of each counter in a second.
func measureRates(counters func() map[string]float64) map[string]any {
	before, begin := counters(), time.Now()
	time.Sleep(duration(*seconds))
	after, elapsed := counters(), time.Since(begin)
	rates := map[string]any{}
	for name, value := range after {
		rates[name] = (value - before[name]) / elapsed.Seconds()
	}
	return rates
}

// counters returns running totals, each under the name of its rate.
func (q *workQueue) counters() map[string]float64 {
	return map[string]float64{"cores": brokerCPUSeconds(), "client_cores": cpuSeconds(os.Getpid()), "per_s": q.processed()}
}

func (q *workQueue) processed() (total float64) {
	for partition := range q.processedByPartition {
		total += float64(q.processedByPartition[partition].Load())
	}
	return total
}

func (q *workQueue) takeLatencies() (taken []time.Duration) {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	taken, q.ackLatency = q.ackLatency, nil
	return taken
}

func (q *workQueue) refill(client *kgo.Client) {
	for sent := make([]int64, *partitions); ; time.Sleep(50 * time.Millisecond) {
		for partition := range sent {
			for sent[partition]-q.processedByPartition[partition].Load() < backlogRecords {
				for range refillRecords {
					send(client, partition)
				}
				sent[partition] += refillRecords
			}
		}
	}
}

func (q *workQueue) consume(client *kgo.Client) {
	timer, markActive := newTimer(), sync.OnceFunc(func() { q.activeConsumers.Add(1) })
	for {
		poll(client).EachRecord(func(record *kgo.Record) {
			if record.DeliveryCount() != 1 {
				failIfWarm("offset %d of partition %d was delivered twice", record.Offset, record.Partition)
			}
			markActive()
			timer.sleepUntil(time.Now().Add(*work))
			q.accept(client, record)
			q.processedByPartition[record.Partition].Add(1)
		})
	}
}

func (q *workQueue) accept(client *kgo.Client, record *kgo.Record) {
	begin := time.Now()
	record.Ack(kgo.AckAccept)
	if *confirmEach {
		check(client.FlushAcks(context.Background()))
		latency := time.Since(begin)
		q.mutex.Lock()
		defer q.mutex.Unlock()
		q.ackLatency = append(q.ackLatency, latency)
	}
}
