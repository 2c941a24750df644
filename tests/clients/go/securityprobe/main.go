// securityprobe runs the cases of test_security_matrix.py with franz-go or sarama, and prints a line for each.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"ottla.io/tests/clients/security"
)

type testCase struct {
	Topic, Bootstrap string
	// Seconds is the time for which the case keeps producing.
	Seconds float64
	Profile security.Profile
}

func main() {
	run := map[string]func(context.Context, testCase) error{"franz": withFranz, "sarama": withSarama}[os.Args[1]]
	var cases []testCase
	if err := json.Unmarshal([]byte(os.Args[2]), &cases); err != nil {
		panic(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Second)
	defer cancel()
	var running sync.WaitGroup
	for _, each := range cases {
		running.Go(func() {
			if err := run(ctx, each); err != nil {
				fmt.Printf("%s %q\n", each.Topic, err)
			} else {
				fmt.Printf("%s OK\n", each.Topic)
			}
		})
	}
	running.Wait()
}

// produce calls send until a call has begun the case's time after the first one ended, and returns the number of calls.
func (c testCase) produce(send func() error) (count int, err error) {
	count, err = 1, send()
	for start, isOver := time.Now(), c.Seconds == 0; err == nil && !isOver; count++ {
		time.Sleep(5 * time.Millisecond)
		isOver = time.Since(start).Seconds() >= c.Seconds
		err = send()
	}
	return count, err
}

func withFranz(ctx context.Context, c testCase) error {
	producer, err := kgo.NewClient(c.Profile.Franz(c.Bootstrap, kgo.DefaultProduceTopic(c.Topic))...)
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := producer.Ping(ctx); err != nil {
		return err
	}
	missing, err := c.produce(func() error { return producer.ProduceSync(ctx, kgo.StringRecord("value")).FirstErr() })
	if err != nil {
		return err
	}
	consumer, err := kgo.NewClient(c.Profile.Franz(c.Bootstrap, kgo.ConsumerGroup(c.Topic), kgo.ConsumeTopics(c.Topic))...)
	if err != nil {
		return err
	}
	defer consumer.Close()
	for missing > 0 && err == nil {
		fetches := consumer.PollFetches(ctx)
		missing, err = missing-fetches.NumRecords(), fetches.Err()
	}
	return err
}

func withSarama(ctx context.Context, c testCase) error {
	config := c.Profile.Sarama()
	config.Version = sarama.V3_6_0_0
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	producer, err := sarama.NewSyncProducer([]string{c.Bootstrap}, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	count, err := c.produce(func() error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: c.Topic, Value: sarama.StringEncoder("value")})
		return err
	})
	if err != nil {
		return err
	}
	group, err := sarama.NewConsumerGroup([]string{c.Bootstrap}, c.Topic, config)
	if err != nil {
		return err
	}
	defer group.Close()
	handler := &reader{missing: count}
	for handler.missing > 0 && err == nil {
		if err = ctx.Err(); err == nil {
			err = group.Consume(ctx, []string{c.Topic}, handler)
		}
	}
	return err
}

// reader ends its session once it has seen the expected records.
type reader struct{ missing int }

func (*reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r *reader) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for range claim.Messages() {
		if r.missing--; r.missing == 0 {
			break
		}
	}
	return nil
}
