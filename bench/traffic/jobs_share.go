package main

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A shareQueue is partition 0 of an existing topic, and the configured share group of the same name.
type shareQueue struct{ producer *kgo.Client }

func newShareQueue() shareQueue {
	batching := kgo.ProducerBatchMaxBytes(refillBatchBytes)
	if *compress {
		batching = kgo.ProducerBatchCompression(kgo.ZstdCompression())
	}
	return shareQueue{newClient(batching, kgo.ManualFlushing(), kgo.MaxBufferedRecords(2*backlogRecords))}
}

func (q shareQueue) publish(jobs []job) {
	for _, next := range jobs {
		record := &kgo.Record{Topic: *topic, Value: next}
		if *keys > 0 {
			record.Key = strconv.AppendUint(nil, uint64(next.key()), 10)
		}
		q.producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(q.producer.Flush(context.Background()))
}

func (shareQueue) consume(handle func(job)) {
	client := newShareConsumer(kgo.ShareMaxRecords(int32(*prefetch)), kgo.ShareMaxRecordsStrict(), kgo.Dialer(dialCounted))
	for {
		poll(client).EachRecord(func(record *kgo.Record) {
			if record.DeliveryCount() != 1 {
				failIfWarm("offset %d was delivered twice", record.Offset)
			}
			handle(record.Value)
			record.Ack(kgo.AckAccept)
			if *confirmEach {
				check(client.FlushAcks(context.Background()))
			}
		})
	}
}
