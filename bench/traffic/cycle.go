package main

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxSQSBatch = 10
	// A job of a cycle begins with its number in hexadecimal, since SQS carries only text.
	numberDigits = 8
	maxCycleJobs = 1 << 28
)

// A cycleLoad sends, receives and deletes jobs in the same way for each protocol. Clients share no connection.
type cycleLoad struct {
	template       job
	sent, finished atomic.Int64
	seen           []atomic.Uint32
	stopped        atomic.Bool

	// In a closed loop, a sender adds a token before each batch, and the workers take one for each batch of jobs.
	// Neither side can run ahead, so the backlog keeps its size.
	window chan struct{}

	// These belong to a paced load. The mutex guards the latencies.
	begin     time.Time
	mutex     sync.Mutex
	latencies []time.Duration
}

var connections atomic.Int64

// nextAddress spreads the connections over the addresses of -bootstrap.
func nextAddress() string {
	addresses := strings.Split(*bootstrap, ",")
	return addresses[int(connections.Add(1)-1)%len(addresses)]
}

func cycle() {
	switch {
	case *useSQS && (*useAMQP || *prefetch > maxSQSBatch):
		log.Fatal("-sqs excludes -amqp, and allows a -prefetch of at most 10")
	case *paced && (*prefetch > 1 || *waiting > 0):
		log.Fatal("-paced excludes -prefetch and -waiting")
	case *waiting > 0 && !*useSQS:
		log.Fatal("in cycle, -waiting needs -sqs")
	}
	l := &cycleLoad{template: newJob(0, 0), seen: make([]atomic.Uint32, maxCycleJobs/32)}
	var url string
	if *useSQS {
		url = createSQSQueue()
	}
	senders, workers := l.connect(url, *producers), l.connect(url, *consumers)
	sending := l.start(senders)
	for _, worker := range workers {
		go worker.consume(l.finish)
	}
	awaitCount("jobs were received", l.finished.Load, 1)
	time.Sleep(duration(*warmup))
	if *paced {
		l.catchUp()
	}

	l.takeLatencies()
	result := measureRates(l.counters)
	if latencies := l.takeLatencies(); *paced {
		result["p50_ms"], result["p99_ms"] = percentileMs(latencies, 50), percentileMs(latencies, 99)
		result["sustained"] = result["per_s"].(float64) / *rate
	}
	l.stop(sending, url)
	report(result)
}

func (l *cycleLoad) connect(url string, count int) []jobQueue {
	clients := make([]jobQueue, count)
	for index := range clients {
		switch {
		case *useSQS:
			clients[index] = dialSQS(url, &l.stopped)
		case *useAMQP:
			clients[index] = newQuorumQueue()
		default:
			clients[index] = newShareQueue()
		}
	}
	return clients
}

func (l *cycleLoad) counters() map[string]float64 {
	return map[string]float64{
		"per_s":        float64(l.finished.Load()),
		"cores":        brokerCPUSeconds(),
		"client_cores": cpuSeconds(os.Getpid()),
	}
}

// A sending is the goroutines that send, and the signal that ends them.
type sending struct {
	sync.WaitGroup
	ended atomic.Bool
}

// start returns once the waiting jobs are sent and the load is running.
func (l *cycleLoad) start(senders []jobQueue) *sending {
	s := &sending{}
	sendWhile := func(mayContinue func() bool) {
		for _, sender := range senders {
			s.Go(func() { l.send(sender, mayContinue) })
		}
	}
	sendWhile(func() bool { return l.sent.Load() < int64(*waiting) })
	s.Wait()
	if *paced {
		due := make(chan struct{})
		l.begin = time.Now()
		go l.pace(due, &s.ended)
		sendWhile(func() bool { _, isOpen := <-due; return isOpen })
		return s
	}
	l.window = make(chan struct{}, 2*(*producers+*consumers))
	sendWhile(func() bool {
		if s.ended.Load() {
			return false
		}
		l.window <- struct{}{}
		return true
	})
	return s
}

// stop fails if a job is missing.
func (l *cycleLoad) stop(s *sending, url string) {
	s.ended.Store(true)
	s.Wait()
	if !*paced {
		close(l.window)
	}
	if *waiting == 0 {
		awaitCount("jobs were received", l.finished.Load, int(l.sent.Load()))
	}
	l.stopped.Store(true)
	if *useSQS {
		dialSQS(url, nil).awaitRemainder(func() int64 { return l.sent.Load() - l.finished.Load() })
	}
}

func (l *cycleLoad) dueTime(number int64) time.Time {
	return l.begin.Add(duration(float64(number) / *rate))
}

// catchUp waits for the jobs that were delayed while the workers connected, which would count as cheap extra work.
func (l *cycleLoad) catchUp() {
	const allowedDelay = 100 * time.Millisecond
	for deadline := time.Now().Add(*timeout); time.Since(l.dueTime(l.finished.Load())) > allowedDelay; {
		if time.Now().After(deadline) {
			log.Fatalf("%g jobs a second are not sustained: %d sent, %d received", *rate, l.sent.Load(), l.finished.Load())
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (l *cycleLoad) pace(due chan<- struct{}, ended *atomic.Bool) {
	defer close(due)
	timer := newTimer()
	for number := int64(0); !ended.Load(); number++ {
		timer.sleepUntil(l.dueTime(number))
		due <- struct{}{}
	}
}

func (l *cycleLoad) send(sender jobQueue, mayContinue func() bool) {
	batch := make([]job, *prefetch)
	for index := range batch {
		batch[index] = bytes.Clone(l.template)
	}
	for mayContinue() {
		end := l.sent.Add(int64(len(batch)))
		if end > maxCycleJobs {
			log.Fatalf("a run can check at most %d jobs", maxCycleJobs)
		}
		for index, next := range batch {
			var number [numberDigits / 2]byte
			binary.BigEndian.PutUint32(number[:], uint32(int(end)-len(batch)+index))
			hex.Encode(next, number[:])
		}
		sender.publish(batch)
	}
}

func (l *cycleLoad) finish(received job) {
	var digits [numberDigits / 2]byte
	if len(received) != len(l.template) || !bytes.Equal(received[numberDigits:], l.template[numberDigits:]) {
		log.Fatalf("a job was damaged, or is from another run: %q", received)
	}
	must(hex.Decode(digits[:], received[:numberDigits]))
	number := int64(binary.BigEndian.Uint32(digits[:]))
	if bit := uint32(1) << (number % 32); number >= l.sent.Load() || l.seen[number/32].Or(bit)&bit != 0 {
		log.Fatalf("job %d was received more often than it was sent", number)
	}
	finished := l.finished.Add(1)
	if *paced {
		latency := time.Since(l.dueTime(number))
		l.mutex.Lock()
		defer l.mutex.Unlock()
		l.latencies = append(l.latencies, latency)
	} else if finished%int64(*prefetch) == 0 {
		<-l.window
	}
}

func (l *cycleLoad) takeLatencies() (taken []time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	taken, l.latencies = l.latencies, nil
	return taken
}
