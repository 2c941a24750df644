package main

import (
	"context"
	"encoding/binary"
	"log"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// fill writes to an existing topic as fast as it can. A partition has two records for each possible key.
func fill() {
	client := newClient(kgo.ProducerLinger(20*time.Millisecond), kgo.ProducerBatchMaxBytes(128<<10))
	value, keys := make([]byte, *recordBytes), uint64(max(1, *records / *partitions / 2))
	for number := range *records {
		key := binary.BigEndian.AppendUint64(nil, rand.Uint64N(keys))
		record := &kgo.Record{Topic: *topic, Partition: int32(number % *partitions), Key: key, Value: value}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(context.Background()))
	report(map[string]any{"records": *records})
}

// backfill reads each partition from its start with a consumer of its own, so that none fills the cache for another.
func backfill() {
	var received batchBytes
	for partition := range int32(*partitions) {
		offsets := map[string]map[int32]kgo.Offset{*topic: {partition: kgo.NewOffset().At(0)}}
		go readInOrder(newClient(kgo.ConsumePartitions(offsets), kgo.WithHooks(&received)))
	}
	time.Sleep(duration(*warmup))
	before, begin := received.Load(), time.Now()
	time.Sleep(duration(*seconds))
	report(map[string]any{"bytes_per_s": float64(received.Load()-before) / time.Since(begin).Seconds()})
}

func readInOrder(client *kgo.Client) {
	for next := int64(0); ; {
		poll(client).EachRecord(func(record *kgo.Record) {
			if record.Offset != next {
				log.Fatalf("partition %d returned offset %d instead of %d", record.Partition, record.Offset, next)
			}
			next++
		})
	}
}

type batchBytes struct{ atomic.Int64 }

func (b *batchBytes) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.FetchBatchMetrics) {
	b.Add(int64(batch.CompressedBytes))
}
