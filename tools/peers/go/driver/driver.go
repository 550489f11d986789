// Package driver serves the driver protocol (../../README.md) with a system's client library.
package driver

import (
	"bufio"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Reply holds the fields of an answer.
type Reply map[string]any

// Client is what a load driver needs from a system's client library.
type Client interface {
	// Connect replaces the admin connection.
	Connect(address string) (Reply, error)
	Create(topic string, options url.Values) error
	// Producer opens a connection of its own, which will have at most window records in flight.
	Producer(topic string, window int) (Producer, error)
	Count(topic string) (int64, error)
	Delete(topic string) error
}

// Producer is used from one goroutine.
type Producer interface {
	// Send does not wait. It calls complete once, from any goroutine, with nil if the record was acknowledged.
	Send(record []byte, complete func(error))
	Close()
}

type server struct {
	client Client
	load   *load
}

// Serve answers requests until standard input closes.
func Serve(client Client) {
	s := server{client: client}
	for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
		status := "ok"
		reply, err := s.handle(requests.Text())
		if err != nil {
			status, reply = "error", Reply{"message": err}
		}
		fields := url.Values{}
		for name, value := range reply {
			fields.Set(name, fmt.Sprint(value))
		}
		fmt.Println(status, fields.Encode())
	}
}

func (s *server) handle(line string) (Reply, error) {
	request, query, _ := strings.Cut(line, " ")
	fields, err := url.ParseQuery(query)
	if err != nil {
		return nil, err
	}
	topic := fields.Get("topic")
	switch request {
	case "connect":
		return s.client.Connect(fields.Get("address"))
	case "create":
		return nil, s.client.Create(topic, fields)
	case "start":
		records, err := readRecords(fields)
		if err == nil {
			s.load, err = startLoad(s.client, topic, records, Integer(fields, "producers"), Integer(fields, "window"))
		}
		return nil, err
	case "measure":
		return s.load.measure(time.Duration(Integer(fields, "ms")) * time.Millisecond), nil
	case "stop":
		return s.load.stop()
	case "probe":
		return s.probe(topic, fields)
	case "count":
		count, err := s.client.Count(topic)
		return Reply{"records": count}, err
	case "delete":
		return nil, s.client.Delete(topic)
	}
	return nil, fmt.Errorf("unknown request %s", request)
}

func (s *server) probe(topic string, fields url.Values) (Reply, error) {
	records, err := readRecords(fields)
	if err != nil {
		return nil, err
	}
	producer, err := s.client.Producer(topic, 1)
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	var spans []string
	for range 1 + Integer(fields, "count") {
		sent := time.Now().UnixMicro()
		if err := sendAndWait(producer, records[0]); err != nil {
			return nil, err
		}
		spans = append(spans, fmt.Sprintf("%d-%d", sent, time.Now().UnixMicro()))
	}
	return Reply{"spans": strings.Join(spans[1:], ",")}, nil
}

func readRecords(fields url.Values) ([][]byte, error) {
	file, err := os.ReadFile(fields.Get("records"))
	return slices.Collect(slices.Chunk(file, Integer(fields, "recordBytes"))), err
}

// Integer returns a field that the protocol requires to be an integer, and panics if it is not.
func Integer(fields url.Values, name string) int {
	value, err := strconv.Atoi(fields.Get(name))
	if err != nil {
		panic(fmt.Errorf("field %s: %w", name, err))
	}
	return value
}
