package main

import (
	"context"
	"log"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var isWarmingUp atomic.Bool

// failIfWarm only logs during a warm-up, in which assignments change and a cold broker can time out.
func failIfWarm(format string, arguments ...any) {
	if !isWarmingUp.Load() {
		log.Fatalf(format, arguments...)
	}
	log.Printf("during the warm-up: "+format, arguments...)
}

// prepareShareGroup makes the group, which has the name of its topic, start at the first record.
func prepareShareGroup(client *kgo.Client) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: *topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: kadm.StringPtr("earliest")},
		},
	}}
	check(kerr.ErrorForCode(must(request.RequestWith(context.Background(), client)).Resources[0].ErrorCode))
}

// newShareConsumer returns a consumer that fails the run if an acknowledgement is refused.
func newShareConsumer(extra ...kgo.Opt) *kgo.Client {
	confirm := func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, result := range results {
			if result.Err != nil {
				failIfWarm("acknowledging in %s-%d: %v", result.Topic, result.Partition, result.Err)
			}
		}
	}
	return newClient(append(extra, kgo.ShareGroup(*topic), kgo.ConsumeTopics(*topic), kgo.ShareAckCallback(confirm))...)
}

// shareStateBytes returns the size of __share_group_state, counting the largest replica of each partition.
func shareStateBytes(client *kgo.Client) (total int64) {
	sizes := map[int32]int64{}
	for _, directories := range must(kadm.NewClient(client).DescribeAllLogDirs(context.Background(), nil)) {
		check(directories.Error())
		directories.EachPartition(func(replica kadm.DescribedLogDirPartition) {
			if replica.Topic == "__share_group_state" {
				sizes[replica.Partition] = max(sizes[replica.Partition], replica.Size)
			}
		})
	}
	for _, size := range sizes {
		total += size
	}
	return total
}

func send(client *kgo.Client, partition int, headers ...kgo.RecordHeader) {
	record := &kgo.Record{Topic: *topic, Partition: int32(partition), Value: make([]byte, *recordBytes), Headers: headers}
	client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
}

func awaitCount(what string, count func() int64, wanted int) {
	for deadline := time.Now().Add(*timeout); count() < int64(wanted); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatalf("only %d of %d %s", count(), wanted, what)
		}
	}
}
