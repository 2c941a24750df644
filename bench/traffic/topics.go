package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Brokers limit the partitions that one request creates.
const partitionsPerTopic = 5000

// createTopics creates the missing topics and returns the names of all.
func createTopics(admin *kadm.Client) (names []string) {
	configs := map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}
	for left := *partitions; left > 0; left -= partitionsPerTopic {
		name := *topic
		if len(names) > 0 {
			name = fmt.Sprintf("%s-%d", name, len(names))
		}
		response, err := admin.CreateTopic(context.Background(), int32(min(left, partitionsPerTopic)), 3, configs, name)
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			log.Fatalf("creating %s: %v %s", name, err, response.ErrMessage)
		}
		names = append(names, name)
	}
	return names
}

// endOffsets waits until the leader of each partition answers.
func endOffsets(admin *kadm.Client, topics []string) map[string]map[int32]kgo.Offset {
	for deadline := time.Now().Add(*timeout); ; time.Sleep(250 * time.Millisecond) {
		listed, err := admin.ListEndOffsets(context.Background(), topics...)
		if err = errors.Join(err, listed.Error()); err == nil {
			offsets, count := listed.KOffsets(), 0
			listed.Each(func(end kadm.ListedOffset) {
				offsets[end.Topic][end.Partition] = kgo.NewOffset().At(end.Offset)
				count++
			})
			if count != *partitions {
				log.Fatalf("%s has %d partitions, not %d", *topic, count, *partitions)
			}
			return offsets
		}
		if time.Now().After(deadline) {
			log.Fatalf("listing the offsets of %s: %v", *topic, err)
		}
	}
}
