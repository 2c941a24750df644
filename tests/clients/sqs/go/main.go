// Publishes the jobs in its arguments with Watermill, which creates the queue, and then works on them.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-aws/sqs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/config"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, queue := context.Background(), os.Getenv("QUEUE")
	aws := must(config.LoadDefaultConfig(ctx))
	logger := watermill.NewStdLogger(false, false)
	attributes := sqs.QueueConfigAttributes{VisibilityTimeout: "10"}
	publisher := must(sqs.NewPublisher(sqs.PublisherConfig{AWSConfig: aws, CreateQueueConfig: attributes}, logger))
	for _, job := range os.Args[1:] {
		item := message.NewMessage(watermill.NewUUID(), []byte(job))
		item.Metadata.Set("job", job)
		if err := publisher.Publish(queue, item); err != nil {
			log.Fatal(err)
		}
	}

	subscriber := must(sqs.NewSubscriber(sqs.SubscriberConfig{AWSConfig: aws}, logger))
	router := must(message.NewRouter(message.RouterConfig{}, logger))
	seen := map[string]bool{}
	router.AddConsumerHandler("worker", queue, subscriber, func(item *message.Message) error {
		job := string(item.Payload)
		fails := job == "poison" || job == "flaky" && !seen[job] || item.Metadata.Get("job") != job
		seen[job] = true
		if fails {
			fmt.Println("failed", job)
			return errors.New("the job failed")
		}
		fmt.Println("done", job)
		return nil
	})
	log.Fatal(router.Run(ctx))
}
