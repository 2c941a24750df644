package main

import (
	"context"
	"log"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const shortestDelay, longestDelay = 500 * time.Millisecond, 2 * time.Second

// A delayLoad sends delayed messages to partition 0 of an empty topic, and measures how late they arrive.
// The log has the -waiting messages, one record without a delay, the warm-up, and then the measured messages.
type delayLoad struct {
	firstMeasuredOffset int64
	delivered, early    atomic.Int64

	// The mutex guards the fields below it.
	mutex    sync.Mutex
	seen     map[int64]bool
	lateness []time.Duration
}

// delay reports an event before it awaits the last messages, so that the caller can sample the broker under load.
func delay() {
	unmeasured := int(*warmup * *rate)
	count := unmeasured + int(*seconds**rate)
	l := &delayLoad{firstMeasuredOffset: int64(*waiting + 1 + unmeasured), seen: map[int64]bool{}}
	client := newClient()
	prepareShareGroup(client)
	for range *consumers {
		go l.consume(newShareConsumer())
	}
	for range *waiting {
		sendDelayed(client, time.Hour, 2*time.Hour)
	}
	// The arrival of this record shows that the broker has scheduled all earlier ones.
	send(client, 0)
	check(client.Flush(context.Background()))
	awaitCount("records without a delay arrived", l.delivered.Load, 1)

	timer, begin := newTimer(), time.Now()
	for number := range count {
		timer.sleepUntil(begin.Add(duration(float64(number) / *rate)))
		sendDelayed(client, shortestDelay, longestDelay)
	}
	report(map[string]any{"event": "end"})
	awaitCount("records arrived", l.delivered.Load, 1+count)
	l.mutex.Lock()
	defer l.mutex.Unlock()
	report(map[string]any{
		"late_p50_ms": percentileMs(l.lateness, 50), "late_p99_ms": percentileMs(l.lateness, 99), "early": l.early.Load(),
	})
}

func sendDelayed(client *kgo.Client, shortest, longest time.Duration) {
	due := time.Now().Add(shortest + rand.N(longest-shortest))
	send(client, 0, kgo.RecordHeader{Key: "ottla-deliver-at", Value: strconv.AppendInt(nil, due.UnixMilli(), 10)})
}

func (l *delayLoad) consume(client *kgo.Client) {
	for {
		fetches := poll(client)
		now := time.Now()
		fetches.EachRecord(func(record *kgo.Record) {
			record.Ack(kgo.AckAccept)
			l.receive(record, now)
		})
	}
}

func (l *delayLoad) receive(record *kgo.Record, now time.Time) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.seen[record.Offset] {
		log.Fatalf("offset %d was delivered twice", record.Offset)
	}
	l.seen[record.Offset] = true
	if len(record.Headers) > 0 {
		late := now.Sub(time.UnixMilli(must(strconv.ParseInt(string(record.Headers[0].Value), 10, 64))))
		if late < 0 {
			l.early.Add(1)
		}
		if record.Offset >= l.firstMeasuredOffset {
			l.lateness = append(l.lateness, late)
		}
	}
	if record.Offset >= int64(*waiting) {
		l.delivered.Add(1)
	}
}
