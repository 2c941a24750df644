package main

import (
	"context"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// touch waits for a line of input, and reports when each partition of an existing topic has accepted a record.
// A send that the client does not retry is counted as failed, and repeated.
func touch() {
	const backoff = 100 * time.Millisecond
	client := newClient(kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	_, _, err := client.ProducerID(context.Background())
	check(err)
	report(map[string]any{"event": "ready"})
	<-inputLines()
	time.AfterFunc(*timeout, func() { log.Fatalf("%s is not writable after %v", *topic, *timeout) })

	var failed atomic.Int64
	var sends sync.WaitGroup
	for partition := range int32(*partitions) {
		sends.Go(func() {
			for {
				record := &kgo.Record{Topic: *topic, Partition: partition, Value: make([]byte, *recordBytes)}
				if client.ProduceSync(context.Background(), record).FirstErr() == nil {
					return
				}
				failed.Add(1)
				time.Sleep(backoff)
			}
		})
	}
	sends.Wait()
	report(map[string]any{"failed": failed.Load()})
}
