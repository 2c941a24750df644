package main

import (
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// download gets the paths in its input from -bootstrap, -consumers at a time, and discards their contents.
func download() {
	paths := strings.Fields(string(must(io.ReadAll(os.Stdin))))
	client := &http.Client{Timeout: *timeout, Transport: &http.Transport{MaxIdleConnsPerHost: *consumers}}
	pending := make(chan string)
	var received atomic.Int64
	var downloads sync.WaitGroup
	begin := time.Now()
	for range *consumers {
		downloads.Go(func() {
			buffer := make([]byte, 512<<10)
			for path := range pending {
				request := must(http.NewRequest(http.MethodGet, "http://"+*bootstrap+path, nil))
				request.Host = *hostHeader
				response := must(client.Do(request))
				if response.StatusCode != http.StatusOK {
					log.Fatalf("%s: %s", request.URL.Path, response.Status)
				}
				// The wrapper hides the ReadFrom of io.Discard, which reads only 8 KiB at a time.
				received.Add(must(io.CopyBuffer(struct{ io.Writer }{io.Discard}, response.Body, buffer)))
				check(response.Body.Close())
			}
		})
	}
	for _, path := range paths {
		pending <- path
	}
	close(pending)
	downloads.Wait()
	report(map[string]any{"bytes": received.Load(), "seconds": time.Since(begin).Seconds()})
}
