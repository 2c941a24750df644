package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"
)

// An sqsQueue is one keep-alive connection that speaks the JSON protocol of SQS without signatures. It neither encodes
// nor decodes JSON for a job, which would cost more CPU than the server needs.
type sqsQueue struct {
	connection net.Conn
	reader     *bufio.Reader
	host, url  string
	stopped    *atomic.Bool

	fields, request []byte
	response        bytes.Buffer
}

func dialSQS(url string, stopped *atomic.Bool) *sqsQueue {
	host := nextAddress()
	connection := must(net.DialTimeout("tcp", host, *timeout))
	reader := bufio.NewReaderSize(connection, *prefetch*(*recordBytes+1024))
	return &sqsQueue{connection: connection, reader: reader, host: host, url: url, stopped: stopped}
}

// createSQSQueue returns the URL of the queue, which may exist already.
func createSQSQueue() string {
	q := dialSQS("", nil)
	defer q.connection.Close()
	var created struct{ QueueUrl string }
	check(json.Unmarshal(q.call("CreateQueue", fmt.Appendf(nil, `{"QueueName":%q}`, *topic)), &created))
	return created.QueueUrl
}

// call returns a response that is valid until the next call.
func (q *sqsQueue) call(action string, body []byte) []byte {
	q.request = appendAll(q.request[:0], "POST / HTTP/1.1\r\nHost: ", q.host, "\r\nX-Amz-Target: AmazonSQS.", action,
		"\r\nContent-Type: application/x-amz-json-1.0\r\nContent-Length: ", strconv.Itoa(len(body)), "\r\n\r\n")
	q.request = append(q.request, body...)
	check(q.connection.SetDeadline(time.Now().Add(*timeout)))
	must(q.connection.Write(q.request))
	response := must(http.ReadResponse(q.reader, nil))
	q.response.Reset()
	must(q.response.ReadFrom(response.Body))
	answer := q.response.Bytes()
	// Only the failed entries of a batch have a SenderFault.
	if response.StatusCode != http.StatusOK || bytes.Contains(answer, []byte(`"SenderFault"`)) {
		log.Fatalf("%s at %s: %s: %s", action, q.host, response.Status, answer)
	}
	return answer
}

func appendAll(buffer []byte, parts ...string) []byte {
	for _, part := range parts {
		buffer = append(buffer, part...)
	}
	return buffer
}

// callWithEach uses the action itself with a prefetch of one, and its batch form otherwise.
func (q *sqsQueue) callWithEach(action, field string, values [][]byte) {
	fields := appendAll(q.fields[:0], `{"QueueUrl":"`, q.url, `",`)
	if *prefetch == 1 {
		fields = append(append(appendAll(fields, `"`, field, `":"`), values[0]...), `"}`...)
	} else {
		action += "Batch"
		separator := `"Entries":[`
		for index, value := range values {
			fields = appendAll(fields, separator, `{"Id":"`, strconv.Itoa(index), `","`, field, `":"`)
			fields, separator = append(append(fields, value...), `"}`...), ","
		}
		fields = append(fields, "]}"...)
	}
	q.fields = fields
	q.call(action, fields)
}

func (q *sqsQueue) publish(jobs []job) {
	bodies := make([][]byte, 0, maxSQSBatch)
	for _, next := range jobs {
		bodies = append(bodies, next)
	}
	q.callWithEach("SendMessage", "MessageBody", bodies)
}

func (q *sqsQueue) consume(handle func(job)) {
	receive := fmt.Appendf(nil, `{"QueueUrl":%q,"MaxNumberOfMessages":%d,"WaitTimeSeconds":20}`, q.url, *prefetch)
	var values [][]byte
	for !q.stopped.Load() {
		answer := q.call("ReceiveMessage", receive)
		values = appendStrings(values[:0], answer, `"Body":"`)
		for _, body := range values {
			handle(body)
		}
		if values = appendStrings(values[:0], answer, `"ReceiptHandle":"`); len(values) > 0 {
			q.callWithEach("DeleteMessage", "ReceiptHandle", values)
		}
	}
}

// appendStrings finds the strings that follow a prefix in compact JSON. They must have no escaped quotes.
func appendStrings(values [][]byte, text []byte, prefix string) [][]byte {
	for {
		_, rest, found := bytes.Cut(text, []byte(prefix))
		if !found {
			return values
		}
		var value []byte
		value, text, _ = bytes.Cut(rest, []byte(`"`))
		values = append(values, value)
	}
}

// awaitRemainder fails unless the queue comes to hold exactly the jobs that no worker has received.
func (q *sqsQueue) awaitRemainder(remainder func() int64) {
	ask := fmt.Appendf(nil, `{"QueueUrl":%q,"AttributeNames":["All"]}`, q.url)
	for deadline := time.Now().Add(*timeout); ; time.Sleep(50 * time.Millisecond) {
		var answer struct{ Attributes map[string]string }
		check(json.Unmarshal(q.call("GetQueueAttributes", ask), &answer))
		visible := answer.Attributes["ApproximateNumberOfMessages"]
		hidden := answer.Attributes["ApproximateNumberOfMessagesNotVisible"]
		if visible == strconv.FormatInt(remainder(), 10) && hidden == "0" {
			return
		}
		if time.Now().After(deadline) {
			log.Fatalf("the queue has %s visible and %s hidden jobs instead of %d and 0", visible, hidden, remainder())
		}
	}
}
