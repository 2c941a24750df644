// chaosload is the transactional workload of franz-go, which speaks TV2.
// tests/chaos/load/transactional.py describes it and its arguments.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const timeout = 5 * time.Second

type fields map[string]any

// job is the state shared by the goroutines.
type job struct {
	bootstrap, topic, name, group, idPrefix string
	partitions                              int
	journal                                 *os.File
	draining                                atomic.Bool
}

func main() {
	j := &job{
		bootstrap: os.Args[1], topic: os.Args[2], partitions: must(strconv.Atoi(os.Args[3])),
		journal: must(os.Create(os.Args[4])), name: os.Args[5], group: os.Args[6], idPrefix: os.Args[7],
	}
	var workers sync.WaitGroup
	for _, suffix := range []string{"-a", "-b"} {
		workers.Go((&worker{job: j, client: j.name + suffix, transactionalID: j.idPrefix + suffix}).run)
	}
	go j.read()
	_, _ = bufio.NewReader(os.Stdin).ReadString('\n')
	j.draining.Store(true)
	workers.Wait()
	fmt.Println("drained")
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func (j *job) note(client, op string, event fields) {
	event["t"], event["client"], event["op"] = float64(time.Now().UnixMicro())/1e6, client, op
	must(j.journal.Write(append(must(json.Marshal(event)), '\n')))
}

func (j *job) options(more ...kgo.Opt) []kgo.Opt {
	return append(more,
		kgo.SeedBrokers(strings.Split(j.bootstrap, ",")...),
		kgo.ConsumeTopics(j.topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.RequestTimeoutOverhead(3*time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.DisableClientMetrics(),
	)
}

// read consumes the whole topic with read_committed until the process ends.
func (j *job) read() {
	name, client := j.name+"-reader", must(kgo.NewClient(j.options()...))
	j.note(name, "assigned", fields{"p": rand.Perm(j.partitions)})
	for {
		client.PollFetches(context.Background()).EachPartition(func(partition kgo.FetchTopicPartition) {
			var rows [][]any
			for _, record := range partition.Records {
				rows = append(rows, []any{record.Offset, string(record.Value)})
			}
			if rows != nil {
				j.note(name, "poll", fields{"p": partition.Partition, "r": rows})
			}
		})
	}
}

// worker runs transactions, and replaces its client after an error that an abort does not resolve.
type worker struct {
	*job
	client, transactionalID string
	transactions, records   int
}

func (w *worker) run() {
	for w.proceeds() {
		if err := w.session(); err != nil {
			w.note(w.client, "trouble", fields{"e": err.Error()})
		}
	}
}

func (w *worker) proceeds() bool {
	time.Sleep(100 * time.Millisecond)
	return !w.draining.Load()
}

func (w *worker) session() error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	watchdog := time.AfterFunc(2*timeout, cancel)
	session := must(kgo.NewGroupTransactSession(w.options(
		kgo.WithContext(ctx),
		kgo.TransactionalID(w.transactionalID),
		kgo.TransactionTimeout(timeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(2*time.Millisecond),
		kgo.ProduceRequestTimeout(2*time.Second),
		kgo.ConsumerGroup(w.group),
		kgo.SessionTimeout(3*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.RebalanceTimeout(2*timeout),
	)...))
	// The cancellation interrupts requests, but only Close fails the records for which ProduceSync waits.
	closeSession := sync.OnceFunc(session.Close)
	context.AfterFunc(ctx, closeSession)
	defer closeSession()
	for ctx.Err() == nil && w.proceeds() {
		watchdog.Reset(2 * timeout)
		if err := w.transact(ctx, session); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (w *worker) transact(ctx context.Context, session *kgo.GroupTransactSession) error {
	reads, writes := [][]any{}, [][]any{}
	polling, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	for _, record := range session.PollFetches(polling).Records() {
		reads = append(reads, []any{record.Partition, record.Offset, string(record.Value)})
	}
	var output []*kgo.Record
	targets := rand.Perm(w.partitions)
	for index := range 4 {
		partition, value := int32(targets[index%2]), fmt.Sprintf("%s:%d", w.client, w.records)
		w.records++
		output = append(output, &kgo.Record{Topic: w.topic, Partition: partition, Value: []byte(value)})
		writes = append(writes, []any{partition, value})
	}
	name := fmt.Sprintf("%s/%d", w.client, w.transactions)
	w.transactions++
	w.note(w.client, "begin", fields{"x": name, "group": w.group, "reads": reads, "writes": writes})
	if err := session.Begin(); err != nil {
		return err
	}
	if !w.write(ctx, session, output) || rand.Float64() < 0.2 {
		w.note(w.client, "abort", fields{"x": name})
		_, err := session.End(ctx, kgo.TryAbort)
		return err
	}
	// End sends the offsets, and aborts instead of committing if the group has rebalanced.
	w.note(w.client, "commit", fields{"x": name})
	committed, err := session.End(ctx, kgo.TryCommit)
	if committed {
		w.note(w.client, "committed", fields{"x": name})
	}
	return err
}

// write sends the records, and returns false if the transaction must be aborted.
func (w *worker) write(ctx context.Context, session *kgo.GroupTransactSession, output []*kgo.Record) bool {
	for _, round := range [][]*kgo.Record{output[:1], output[1:]} {
		if err := session.ProduceSync(ctx, round...).FirstErr(); err != nil {
			w.note(w.client, "trouble", fields{"e": err.Error()})
			return false
		}
	}
	return true
}
