package main

import (
	"context"
	"log"
	"net"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A quorumQueue has three replicas in RabbitMQ. The first node of -bootstrap declares and thus leads it.
type quorumQueue struct{ publisher *amqp.Channel }

func openChannel(config amqp.Config) *amqp.Channel {
	connection := must(amqp.DialConfig("amqp://"+nextAddress(), config))
	return must(connection.Channel())
}

func newQuorumQueue() quorumQueue {
	const durable, autoDelete, exclusive, noWait = true, false, false, false
	channel := openChannel(amqp.Config{})
	arguments := amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 3}
	must(channel.QueueDeclare(*topic, durable, autoDelete, exclusive, noWait, arguments))
	check(channel.Confirm(noWait))
	return quorumQueue{channel}
}

func (q quorumQueue) publish(jobs []job) {
	const mandatory, immediate = false, false
	confirmations := make([]*amqp.DeferredConfirmation, len(jobs))
	for index, next := range jobs {
		message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: next}
		confirmations[index] = must(q.publisher.PublishWithDeferredConfirm("", *topic, mandatory, immediate, message))
	}
	ctx, cancel := context.WithTimeout(context.Background(), *timeout)
	defer cancel()
	for _, confirmation := range confirmations {
		if !must(confirmation.WaitContext(ctx)) {
			log.Fatal("RabbitMQ refused a job")
		}
	}
}

func (quorumQueue) consume(handle func(job)) {
	const global, autoAck, exclusive, noLocal, noWait, multiple = false, false, false, false, false, false
	dial := func(network, address string) (net.Conn, error) {
		return dialCounted(context.Background(), network, address)
	}
	channel := openChannel(amqp.Config{Dial: dial})
	check(channel.Qos(*prefetch, 0, global))
	for delivery := range must(channel.Consume(*topic, "", autoAck, exclusive, noLocal, noWait, nil)) {
		if delivery.Redelivered {
			failIfWarm("job %d was delivered twice", job(delivery.Body).sequence())
		}
		handle(delivery.Body)
		check(delivery.Ack(multiple))
	}
	log.Fatal("RabbitMQ closed the channel of a worker")
}
