// The load driver for etcd: its Go client, with one concurrent put per record. A topic is a key prefix.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"varve/peers/driver"
)

const connectTimeout = 5 * time.Second

type client struct {
	// admin is connected to the leader only: a follower would forward every put.
	admin     *clientv3.Client
	producers int
}

func main() { driver.Serve(&client{}) }

func (c *client) Connect(address string) (driver.Reply, error) {
	if c.admin != nil {
		c.admin.Close()
	}
	endpoints := strings.Split(address, ",")
	admin, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	if err != nil {
		return nil, err
	}
	c.admin = admin
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	members, err := admin.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	for _, endpoint := range endpoints {
		if status, err := admin.Status(ctx, endpoint); err == nil && status.Leader == status.Header.MemberId {
			admin.SetEndpoints(endpoint)
			return driver.Reply{"version": status.Version, "nodes": len(members.Members)}, nil
		}
	}
	return nil, errors.New("none of the given nodes is the leader")
}

func (c *client) Create(string, url.Values) error { return nil }

func (c *client) Count(topic string) (int64, error) {
	response, err := c.admin.Get(context.Background(), topic+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return response.Count, nil
}

func (c *client) Delete(topic string) error {
	_, err := c.admin.Delete(context.Background(), topic+"/", clientv3.WithPrefix())
	return err
}

type put struct {
	key      string
	value    []byte
	complete func(error)
}

type producer struct {
	conn   *clientv3.Client
	prefix string
	sent   int
	queued chan put
}

func (c *client) Producer(topic string, window int) (driver.Producer, error) {
	conn, err := clientv3.New(clientv3.Config{Endpoints: c.admin.Endpoints()})
	if err != nil {
		return nil, err
	}
	c.producers++
	p := &producer{conn: conn, prefix: fmt.Sprintf("%s/%d/", topic, c.producers), queued: make(chan put, window)}
	for range window {
		go func() {
			for next := range p.queued {
				_, err := conn.Put(context.Background(), next.key, string(next.value))
				next.complete(err)
			}
		}()
	}
	return p, nil
}

func (p *producer) Send(record []byte, complete func(error)) {
	p.sent++
	p.queued <- put{fmt.Sprintf("%s%012d", p.prefix, p.sent), record, complete}
}

func (p *producer) Close() {
	close(p.queued)
	p.conn.Close()
}
