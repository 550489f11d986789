// The load driver for NATS JetStream: nats.go with asynchronous publishes. Option: replicas.
package main

import (
	"context"
	"net/url"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"varve/peers/driver"
)

type client struct {
	address string
	admin   jetstream.JetStream
}

func main() { driver.Serve(&client{}) }

func (c *client) Connect(address string) (driver.Reply, error) {
	if c.admin != nil {
		c.admin.Conn().Close()
	}
	conn, err := nats.Connect(address)
	if err != nil {
		return nil, err
	}
	nodes := 1
	if conn.ConnectedClusterName() != "" {
		nodes = len(conn.Servers())
	}
	c.address = address
	c.admin, err = jetstream.New(conn)
	return driver.Reply{"version": conn.ConnectedServerVersion(), "nodes": nodes}, err
}

func (c *client) Create(topic string, options url.Values) error {
	config := jetstream.StreamConfig{Name: topic, Replicas: driver.Integer(options, "replicas")}
	_, err := c.admin.CreateStream(context.Background(), config)
	return err
}

func (c *client) Count(topic string) (int64, error) {
	stream, err := c.admin.Stream(context.Background(), topic)
	if err != nil {
		return 0, err
	}
	return int64(stream.CachedInfo().State.Msgs), nil
}

func (c *client) Delete(topic string) error {
	return c.admin.DeleteStream(context.Background(), topic)
}

// connectToLeader saves the hop that any other server would add. It takes any server if the leader is not listed.
func (c *client) connectToLeader(topic string) (*nats.Conn, error) {
	stream, err := c.admin.Stream(context.Background(), topic)
	if err != nil {
		return nil, err
	}
	cluster := stream.CachedInfo().Cluster
	for address := range strings.SplitSeq(c.address, ",") {
		if conn, err := nats.Connect(address); err == nil {
			if cluster != nil && conn.ConnectedServerName() == cluster.Leader {
				return conn, nil
			}
			conn.Close()
		}
	}
	return nats.Connect(c.address)
}

type publish struct {
	ack      jetstream.PubAckFuture
	complete func(error)
}

type producer struct {
	stream   jetstream.JetStream
	subject  string
	inFlight chan publish
}

func (c *client) Producer(topic string, window int) (driver.Producer, error) {
	conn, err := c.connectToLeader(topic)
	if err != nil {
		return nil, err
	}
	// The load keeps to its window, so the client's own limit must never stall it.
	stream, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(2*window))
	if err != nil {
		return nil, err
	}
	p := &producer{stream, topic, make(chan publish, window)}
	go p.awaitAcks()
	return p, nil
}

func (p *producer) Send(record []byte, complete func(error)) {
	ack, err := p.stream.PublishAsync(p.subject, record)
	if err != nil {
		complete(err)
		return
	}
	p.inFlight <- publish{ack, complete}
}

func (p *producer) awaitAcks() {
	for sent := range p.inFlight {
		select {
		case <-sent.ack.Ok():
			sent.complete(nil)
		case err := <-sent.ack.Err():
			sent.complete(err)
		}
	}
}

func (p *producer) Close() {
	close(p.inFlight)
	p.stream.Conn().Close()
}
