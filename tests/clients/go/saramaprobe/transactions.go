package main

import (
	"errors"
	"fmt"

	"github.com/IBM/sarama"
)

// transactions runs the scenario of test_transactions_clients.py.
func transactions() error {
	settings := config()
	settings.Consumer.IsolationLevel = sarama.ReadCommitted
	consumer, err := sarama.NewConsumer([]string{*bootstrap}, settings)
	if err != nil {
		return err
	}
	defer consumer.Close()
	producer, err := transactionalProducer()
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := transform(consumer, producer); err != nil {
		return err
	}
	if err := fence(producer); err != nil {
		return err
	}
	return printOutput(consumer)
}

func transactionalProducer() (sarama.SyncProducer, error) {
	settings := config()
	settings.Net.MaxOpenRequests = 1
	settings.Producer.Idempotent = true
	settings.Producer.Partitioner = sarama.NewManualPartitioner
	settings.Producer.Transaction.ID = *group
	settings.Producer.Transaction.Retry.Max = 600
	return sarama.NewSyncProducer([]string{*bootstrap}, settings)
}

func begin(producer sarama.SyncProducer, value string) error {
	if err := producer.BeginTxn(); err != nil {
		return err
	}
	return producer.SendMessages([]*sarama.ProducerMessage{
		{Topic: *topic + "-out", Partition: 0, Value: sarama.StringEncoder(value)},
		{Topic: *topic + "-out", Partition: 1, Value: sarama.StringEncoder(value)},
	})
}

func transform(consumer sarama.Consumer, producer sarama.SyncProducer) error {
	input, err := consumer.ConsumePartition(*topic+"-in", 0, sarama.OffsetOldest)
	if err != nil {
		return err
	}
	defer input.Close()
	for _, end := range []func() error{producer.CommitTxn, producer.AbortTxn} {
		message := <-input.Messages()
		if err := errors.Join(begin(producer, string(message.Value)), producer.AddMessageToTxn(message, *group, nil), end()); err != nil {
			return err
		}
	}
	return nil
}

func fence(zombie sarama.SyncProducer) error {
	if err := begin(zombie, "zombie"); err != nil {
		return err
	}
	successor, err := transactionalProducer()
	if err != nil {
		return err
	}
	defer successor.Close()
	if err := zombie.CommitTxn(); !errors.Is(err, sarama.ErrProducerFenced) {
		return fmt.Errorf("the commit of the fenced producer returned %v", err)
	}
	fmt.Println("fenced")
	return errors.Join(begin(successor, "successor"), successor.CommitTxn())
}

func printOutput(consumer sarama.Consumer) error {
	output, err := consumer.ConsumePartition(*topic+"-out", 0, sarama.OffsetOldest)
	if err != nil {
		return err
	}
	defer output.Close()
	for value := ""; value != "successor"; {
		value = string((<-output.Messages()).Value)
		fmt.Println(value)
	}
	return nil
}
