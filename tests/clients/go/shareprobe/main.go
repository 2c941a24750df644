// shareprobe runs a share consumer of franz-go by the commands that harness/share_consumers.py writes to it.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"ottla.io/tests/clients/security"
)

var statuses = map[string]kgo.AckStatus{
	"ACCEPT": kgo.AckAccept, "RELEASE": kgo.AckRelease, "REJECT": kgo.AckReject, "RENEW": kgo.AckRenew,
}

type probe struct {
	client     *kgo.Client
	isImplicit bool
	byOffset   map[string]*kgo.Record
	refusal    atomic.Pointer[error]
}

func main() {
	var consumer probe
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := consumer.execute(strings.Split(lines.Text(), "\t")); err != nil {
			fmt.Println("=", err)
		} else {
			fmt.Println("= OK")
		}
	}
}

func (p *probe) execute(words []string) error {
	switch words[0] {
	case "open":
		return p.open(words[1], words[2], words[3], words[4])
	case "poll":
		return p.poll()
	case "acknowledge":
		p.byOffset[words[1]].Ack(statuses[words[2]])
	case "commit":
		return p.commit()
	case "close":
		p.client.Close()
	default:
		return fmt.Errorf("no such command: %s", words[0])
	}
	return nil
}

func (p *probe) open(name, acknowledgementMode, acquireMode, maxRecords string) error {
	limit, err := strconv.ParseInt(maxRecords, 10, 32)
	if err != nil {
		return err
	}
	options := []kgo.Opt{
		kgo.ShareGroup(name), kgo.ConsumeTopics(name), kgo.ShareMaxRecords(int32(limit)),
		kgo.FetchMaxWait(50 * time.Millisecond), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				p.refusal.Store(&err)
			}
		}),
	}
	if acquireMode == "record_limit" {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	p.isImplicit, p.byOffset = acknowledgementMode == "implicit", map[string]*kgo.Record{}
	p.refusal.Store(nil)
	p.client, err = kgo.NewClient(security.FromEnvironment().Franz(os.Args[1], options...)...)
	return err
}

func (p *probe) poll() error {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	fetches := p.client.PollFetches(ctx)
	for _, record := range fetches.Records() {
		p.byOffset[strconv.FormatInt(record.Offset, 10)] = record
		fmt.Println(record.Offset, record.DeliveryCount(), string(record.Value))
	}
	if err := fetches.Err(); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

func (p *probe) commit() error {
	// The other clients accept the latest poll in an implicit commit, but franz-go only in the next poll.
	if p.isImplicit {
		p.client.MarkAcks(kgo.AckAccept)
	}
	err := p.client.FlushAcks(context.Background())
	if refusal := p.refusal.Swap(nil); refusal != nil {
		return *refusal
	}
	return err
}
