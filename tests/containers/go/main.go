// Starts an image, prints the broker's address, and stops when stdin ends.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	// The module's documentation uses this id, which is no UUID.
	container, err := kafka.Run(ctx, os.Args[1], kafka.WithClusterID("test-cluster"))
	check(err)
	brokers, err := container.Brokers(ctx)
	check(err)
	fmt.Println(brokers[0])
	_, err = io.ReadAll(os.Stdin)
	check(err)
	check(container.Terminate(ctx))
}
