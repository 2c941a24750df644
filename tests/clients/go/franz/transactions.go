package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"ottla.io/tests/clients/security"
)

// transactions runs the scenario of test_transactions_clients.py.
func transactions(ctx context.Context) error {
	for _, step := range []func(context.Context) error{transform, fence, printOutput} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func transactional(more ...kgo.Opt) []kgo.Opt {
	return append(more, kgo.TransactionalID(*group), kgo.RecordPartitioner(kgo.ManualPartitioner()))
}

func writeOutput(ctx context.Context, producer *kgo.Client, value string) error {
	first := kgo.Record{Topic: *topic + "-out", Value: []byte(value)}
	second := first
	second.Partition = 1
	return producer.ProduceSync(ctx, &first, &second).FirstErr()
}

func transform(ctx context.Context) error {
	options := transactional(kgo.ConsumerGroup(*group), kgo.ConsumeTopics(*topic+"-in"))
	session, err := kgo.NewGroupTransactSession(security.FromEnvironment().Franz(*bootstrap, options...)...)
	if err != nil {
		return err
	}
	defer session.Close()
	for _, result := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		fetches := session.PollRecords(ctx, 1)
		if err := errors.Join(fetches.Err(), session.Begin()); err != nil {
			return err
		}
		if err := writeOutput(ctx, session.Client(), string(fetches.Records()[0].Value)); err != nil {
			return err
		}
		if _, err := session.End(ctx, result); err != nil {
			return err
		}
	}
	return nil
}

func fence(ctx context.Context) error {
	var producers []*kgo.Client
	for _, value := range []string{"zombie", "successor"} {
		producer, err := client(transactional()...)
		if err != nil {
			return err
		}
		defer producer.Close()
		if err := errors.Join(producer.BeginTransaction(), writeOutput(ctx, producer, value)); err != nil {
			return err
		}
		producers = append(producers, producer)
	}
	if err := producers[0].EndTransaction(ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		return fmt.Errorf("the commit of the fenced producer returned %v", err)
	}
	fmt.Println("fenced")
	return producers[1].EndTransaction(ctx, kgo.TryCommit)
}

func printOutput(ctx context.Context) error {
	partitions := map[string]map[int32]kgo.Offset{*topic + "-out": {0: kgo.NewOffset().AtStart()}}
	consumer, err := client(kgo.ConsumePartitions(partitions), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer consumer.Close()
	for value := ""; value != "successor"; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			value = string(record.Value)
			fmt.Println(value)
		}
	}
	return nil
}
