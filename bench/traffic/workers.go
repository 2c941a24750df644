package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// workers runs share consumers with default settings. It prints the same lines as the programs in bench/workers.
func workers() {
	for worker := range *consumers {
		go runDefaultWorker(worker)
	}
	select {}
}

func runDefaultWorker(worker int) {
	seeds := kgo.SeedBrokers(strings.Split(*bootstrap, ",")...)
	client := must(kgo.NewClient(seeds, kgo.ShareGroup(*topic), kgo.ConsumeTopics(*topic)))
	for {
		poll(client).EachRecord(func(record *kgo.Record) {
			time.Sleep(*work)
			fmt.Println(worker, record.Offset, time.Now().UnixMilli())
			record.Ack(kgo.AckAccept)
		})
	}
}
