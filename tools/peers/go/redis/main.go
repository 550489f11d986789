// The load driver for Redis streams: rueidis, with one pipelined XADD per record.
package main

import (
	"context"
	"net/url"
	"strings"

	"github.com/redis/rueidis"

	"varve/peers/driver"
)

// Several pipelines share a producer's connection, so that the server has work while the client reads replies.
const pipelines = 3

type client struct {
	address string
	admin   rueidis.Client
}

func main() { driver.Serve(&client{}) }

func (c *client) dial() (rueidis.Client, error) {
	return rueidis.NewClient(rueidis.ClientOption{
		InitAddress:       []string{c.address},
		ForceSingleClient: true,
		DisableCache:      true,
		PipelineMultiplex: -1, // One connection.
	})
}

// Connect also reports appendonly and appendfsync, which decide what an acknowledgement means.
func (c *client) Connect(address string) (driver.Reply, error) {
	if c.admin != nil {
		c.admin.Close()
	}
	c.address = address
	if !strings.Contains(address, ":") {
		c.address += ":6379"
	}
	admin, err := c.dial()
	if err != nil {
		return nil, err
	}
	c.admin = admin
	info, err := c.do(admin.B().Info().Section("server").Build()).ToString()
	if err != nil {
		return nil, err
	}
	_, version, _ := strings.Cut(info, "redis_version:")
	version, _, _ = strings.Cut(version, "\r")
	config, err := c.do(admin.B().ConfigGet().Parameter("append*").Build()).AsStrMap()
	return driver.Reply{"version": version, "appendonly": config["appendonly"], "appendfsync": config["appendfsync"]}, err
}

func (c *client) do(command rueidis.Completed) rueidis.RedisResult {
	return c.admin.Do(context.Background(), command)
}

// Create has nothing to do: the first XADD creates the stream.
func (c *client) Create(string, url.Values) error { return nil }

func (c *client) Count(topic string) (int64, error) {
	return c.do(c.admin.B().Xlen().Key(topic).Build()).AsInt64()
}

// Delete uses DEL because UNLINK would free the memory during the next measurement.
func (c *client) Delete(topic string) error {
	return c.do(c.admin.B().Del().Key(topic).Build()).Error()
}

type entry struct {
	command  rueidis.Completed
	complete func(error)
}

type producer struct {
	conn   rueidis.Client
	stream string
	queued chan entry
}

func (c *client) Producer(topic string, window int) (driver.Producer, error) {
	conn, err := c.dial()
	if err != nil {
		return nil, err
	}
	p := &producer{conn, topic, make(chan entry, window)}
	for range min(pipelines, window) {
		go p.pipeline((window + pipelines - 1) / pipelines)
	}
	return p, nil
}

func (p *producer) Send(record []byte, complete func(error)) {
	command := p.conn.B().Xadd().Key(p.stream).Id("*").FieldValue().FieldValue("v", rueidis.BinaryString(record))
	p.queued <- entry{command.Build(), complete}
}

// pipeline sends what is queued, up to limit commands in one round trip.
func (p *producer) pipeline(limit int) {
	var commands []rueidis.Completed
	var completions []func(error)
	for first := range p.queued {
		commands, completions = append(commands[:0], first.command), append(completions[:0], first.complete)
		for len(commands) < limit {
			next, ok := p.poll()
			if !ok {
				break
			}
			commands, completions = append(commands, next.command), append(completions, next.complete)
		}
		for i, result := range p.conn.DoMulti(context.Background(), commands...) {
			completions[i](result.Error())
		}
	}
}

func (p *producer) poll() (next entry, ok bool) {
	select {
	case next, ok = <-p.queued:
	default:
	}
	return next, ok
}

func (p *producer) Close() {
	close(p.queued)
	p.conn.Close()
}
