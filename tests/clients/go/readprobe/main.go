// readprobe prints the first values of partition 0. Its arguments are franz or sarama, an address, a topic, an
// isolation level and the number of values.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	count, err := strconv.Atoi(os.Args[5])
	check(err)
	open := map[string]func(string, string, bool) func() []byte{"franz": withFranz, "sarama": withSarama}[os.Args[1]]
	next := open(os.Args[2], os.Args[3], os.Args[4] == "read_committed")
	for range count {
		fmt.Printf("%s\n", next())
	}
}

func withFranz(address, topic string, isCommitted bool) func() []byte {
	level := kgo.ReadUncommitted()
	if isCommitted {
		level = kgo.ReadCommitted()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level))
	check(err)
	return func() []byte {
		for {
			fetches := client.PollRecords(context.Background(), 1)
			check(fetches.Err())
			if records := fetches.Records(); len(records) > 0 {
				return records[0].Value
			}
		}
	}
}

func withSarama(address, topic string, isCommitted bool) func() []byte {
	config := sarama.NewConfig()
	config.Consumer.Return.Errors = true
	if isCommitted {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer, err := sarama.NewConsumer([]string{address}, config)
	check(err)
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	check(err)
	return func() []byte {
		select {
		case message := <-partition.Messages():
			return message.Value
		case err := <-partition.Errors():
			panic(err)
		}
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
