package main

import (
	"context"
	"encoding/binary"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// A job begins with its key and its position among the jobs of that key, as two 32-bit integers.
type job []byte

func (j job) key() uint32      { return binary.BigEndian.Uint32(j) }
func (j job) sequence() uint32 { return binary.BigEndian.Uint32(j[4:]) }

// A jobQueue is one partition with its share group, one quorum queue, or one queue of SQS.
type jobQueue interface {
	// publish returns when the brokers have confirmed all jobs.
	publish(jobs []job)
	// consume runs one worker for ever, which acknowledges each job after handle has returned.
	consume(handle func(job))
}

// A jobLoad is a closed loop that is the same for both protocols.
type jobLoad struct {
	queue jobQueue
	// Only the goroutine that refills uses these two.
	published      int64
	publishedByKey []uint32

	finished      atomic.Int64
	finishedByKey []atomic.Uint32
	activeWorkers atomic.Int64
}

func jobs() {
	keyCount := max(*keys, 1)
	l := &jobLoad{publishedByKey: make([]uint32, keyCount), finishedByKey: make([]atomic.Uint32, keyCount)}
	if *useAMQP {
		l.queue = newQuorumQueue()
	} else {
		l.queue = newShareQueue()
	}
	isWarmingUp.Store(true)
	l.publish(backlogRecords)
	go l.refill()
	for range *consumers {
		go l.runWorker()
	}
	awaitCount("workers received a job", l.activeWorkers.Load, *consumers)
	time.Sleep(duration(*warmup))
	isWarmingUp.Store(false)
	report(measureRates(l.counters))
}

func (l *jobLoad) counters() map[string]float64 {
	return map[string]float64{
		"per_s":        float64(l.finished.Load()),
		"bytes_per_s":  float64(workerBytes.Load()),
		"cores":        brokerCPUSeconds(),
		"client_cores": cpuSeconds(os.Getpid()),
	}
}

func (l *jobLoad) publish(count int64) {
	batch := make([]job, count)
	for index := range batch {
		// Keys in rotation would be so far apart that even a queue without key order passed the check.
		key := rand.IntN(len(l.publishedByKey))
		batch[index] = newJob(uint32(key), l.publishedByKey[key])
		l.publishedByKey[key]++
	}
	l.queue.publish(batch)
	l.published += count
}

// newJob fills the job with random words, so that it can be compressed.
func newJob(key, sequence uint32) job {
	words := [...]string{"order ", "customer ", "invoice ", "amount ", "pending ", "address ", "item ", "shipped "}
	value := make([]byte, 0, *recordBytes+16)
	value = binary.BigEndian.AppendUint32(value, key)
	value = binary.BigEndian.AppendUint32(value, sequence)
	for len(value) < *recordBytes {
		value = append(value, words[rand.IntN(len(words))]...)
	}
	return value[:*recordBytes]
}

func (l *jobLoad) refill() {
	for range time.Tick(50 * time.Millisecond) {
		backlog := l.published - l.finished.Load()
		if backlog <= 0 {
			failIfWarm("the backlog ran out")
		}
		if missing := backlogRecords - backlog; missing >= *refillStep {
			l.publish(missing)
		}
	}
}

func (l *jobLoad) runWorker() {
	timer := newTimer()
	markActive := sync.OnceFunc(func() { l.activeWorkers.Add(1) })
	l.queue.consume(func(next job) {
		markActive()
		finishedOfKey := &l.finishedByKey[next.key()]
		if expected := finishedOfKey.Load(); *keys > 0 && next.sequence() != expected {
			log.Fatalf("key %d is out of order: job %d started in the turn of job %d", next.key(), next.sequence(), expected)
		}
		timer.sleepUntil(time.Now().Add(*work))
		finishedOfKey.Add(1)
		l.finished.Add(1)
	})
}

// workerBytes is the TCP payload of all connections of the workers, in both directions.
var workerBytes atomic.Int64

type countedConnection struct{ net.Conn }

func dialCounted(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: *timeout}
	connection, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return countedConnection{connection}, nil
}

func (c countedConnection) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	workerBytes.Add(int64(count))
	return count, err
}

func (c countedConnection) Write(buffer []byte) (int, error) {
	count, err := c.Conn.Write(buffer)
	workerBytes.Add(int64(count))
	return count, err
}
