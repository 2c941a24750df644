package main

import (
	"bufio"
	"bytes"
	"io"
	"log"
	"math"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const relayChunkBytes = 256 << 10

// A link is one direction of all connections. Its rate is unlimited while bytesPerSecond is 0.
type link struct {
	bytes, bytesPerSecond atomic.Int64

	mutex  sync.Mutex
	freeAt time.Time
}

// carry copies count bytes. On Linux, the kernel splices them from one socket to the other.
func (l *link) carry(to, from net.Conn, count int64) error {
	for count > 0 {
		copied, err := io.CopyN(to, from, min(count, relayChunkBytes))
		l.bytes.Add(copied)
		if err != nil {
			return err
		}
		count -= copied
		time.Sleep(l.reserve(copied))
	}
	return nil
}

func (l *link) reserve(count int64) time.Duration {
	limit := l.bytesPerSecond.Load()
	if limit == 0 {
		return 0
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	wait := max(0, time.Until(l.freeAt))
	l.freeAt = time.Now().Add(wait + duration(float64(count)/float64(limit)))
	return wait
}

type storeRelay struct {
	up, down                          link
	requests, puts, partitionRequests atomic.Int64
}

// relay forwards plain HTTP/1.1 to the store at -bootstrap, and holds each request back for -request-delay.
// It answers each line of input with its totals. A line "UP DOWN" also limits the bytes per second.
func relay() {
	r := &storeRelay{}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	go func() {
		for {
			go r.serve(must(listener.Accept()))
		}
	}()
	report(map[string]any{"address": listener.Addr().String()})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if up, down, found := strings.Cut(lines.Text(), " "); found {
			r.up.bytesPerSecond.Store(must(strconv.ParseInt(up, 10, 64)))
			r.down.bytesPerSecond.Store(must(strconv.ParseInt(down, 10, 64)))
		}
		report(map[string]any{
			"requests": r.requests.Load(), "puts": r.puts.Load(), "partition_requests": r.partitionRequests.Load(),
			"up_bytes": r.up.bytes.Load(), "down_bytes": r.down.bytes.Load(),
		})
	}
}

func (r *storeRelay) serve(client net.Conn) {
	store := must(net.Dial("tcp", *bootstrap))
	defer store.Close()
	go func() {
		defer client.Close()
		// The only way out is that one side closes its connection.
		_ = r.down.carry(client, store, math.MaxInt64)
	}()
	for r.forwardRequest(store, client) == nil {
	}
}

// forwardRequest passes the original bytes on, because they are signed.
func (r *storeRelay) forwardRequest(store, client net.Conn) error {
	var received bytes.Buffer
	reader := bufio.NewReader(io.TeeReader(client, &received))
	request, err := http.ReadRequest(reader)
	if err != nil {
		return err
	}
	unreadBytes := request.ContentLength - int64(reader.Buffered())
	if unreadBytes < 0 {
		log.Fatal("the relay supports neither chunked nor pipelined requests")
	}
	r.requests.Add(1)
	if request.Method == http.MethodPut {
		r.puts.Add(1)
	}
	// A POST deletes the objects that its body names, which may be those of a partition.
	if strings.Contains(request.RequestURI, "topics") || request.Method == http.MethodPost {
		r.partitionRequests.Add(1)
	}
	time.Sleep(*holdBack)
	if _, err := received.WriteTo(store); err != nil {
		return err
	}
	return r.up.carry(store, client, unreadBytes)
}
