// The scenarios of suite.mjs with franz-go.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	. "varve/clients/scenario"
)

var (
	ctx   = context.Background()
	admin = kadm.NewClient(newClient())
)

func main() {
	produce()
	group("group-classic", ctx)
	group("group-consumer", context.WithValue(ctx, "opt_in_kafka_next_gen_balancer_beta", true))
	seek()
	transactions()
}

func options(more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(Brokers...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.HeartbeatInterval(200 * time.Millisecond),
		kgo.UnknownTopicRetries(-1),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	}, more...)
}

func newClient(more ...kgo.Opt) *kgo.Client {
	return Must(kgo.NewClient(options(more...)...))
}

func createTopic(name string, partitions int32) string {
	return Must(admin.CreateTopic(ctx, partitions, 3, map[string]*string{"retention.ms": kadm.StringPtr("-1")}, Prefix+name)).Topic
}

// poll returns the records that have arrived, without waiting.
func poll(client *kgo.Client) []*kgo.Record {
	fetches := client.PollFetches(nil)
	fetches.EachError(func(_ string, _ int32, err error) { fmt.Fprintln(os.Stderr, err) })
	return fetches.Records()
}

// read consumes partition 0 from an offset, up to the first record that isLast accepts.
func read(topic string, from kgo.Offset, isLast func(*kgo.Record) bool, more ...kgo.Opt) (records []*kgo.Record) {
	client := newClient(append(more, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: from}}))...)
	defer client.Close()
	Until(func() bool {
		records = append(records, poll(client)...)
		return len(records) > 0 && isLast(records[len(records)-1])
	})
	return records
}

func committed(group string) (offsets []any) {
	for _, found := range Must(admin.FetchOffsets(kadm.RequireStable(ctx), Prefix+group)).Sorted() {
		offsets = append(offsets, found.At)
	}
	return offsets
}

func produce() {
	topic := createTopic("produce", 1)
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	for c, codec := range Codecs {
		client := newClient(kgo.ProducerBatchCompression(codecs[c]))
		var records []*kgo.Record
		for i, value := range Values {
			headers := []kgo.RecordHeader{{Key: "h", Value: fmt.Append(nil, i)}}
			timestamp := T0.Add(time.Duration(i) * time.Millisecond)
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(codec), Value: value, Headers: headers, Timestamp: timestamp})
		}
		Check(client.ProduceSync(ctx, records...).FirstErr())
		Print("produce "+codec, records[0].Offset)
		client.Close()
	}
	for _, r := range read(topic, kgo.NewOffset().AtStart(), func(r *kgo.Record) bool { return r.Offset >= 14 }) {
		PrintRecord(r.Offset, r.Key, r.Value, r.Headers[0].Value, r.Timestamp)
	}
}

type member struct {
	client  *kgo.Client
	owned   atomic.Int32
	offsets []int64
}

// receive polls, and returns the number of records since the last commit.
func (m *member) receive() int {
	for _, record := range poll(m.client) {
		m.offsets = append(m.offsets, record.Offset)
	}
	return len(m.offsets)
}

func (m *member) commit() string {
	Check(m.client.CommitUncommittedOffsets(ctx))
	defer func() { m.offsets = nil }()
	return Span(m.offsets)
}

func group(name string, protocol context.Context) {
	topic := createTopic(name, 4)
	producer := newClient()
	defer producer.Close()
	write := func() {
		for i := range int32(20) {
			producer.Produce(ctx, &kgo.Record{Topic: topic, Partition: i % 4}, func(_ *kgo.Record, err error) { Check(err) })
		}
	}
	join := func() *member {
		m := &member{}
		count := func(sign int) func(context.Context, *kgo.Client, map[string][]int32) {
			return func(_ context.Context, _ *kgo.Client, changed map[string][]int32) {
				m.owned.Add(int32(sign * len(changed[topic])))
			}
		}
		m.client = newClient(kgo.WithContext(protocol), kgo.ConsumerGroup(Prefix+name), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
			kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1)), kgo.OnPartitionsLost(count(-1)))
		return m
	}
	a, b := join(), join()
	defer a.client.Close()
	Until(func() bool { return a.owned.Load() == 2 && b.owned.Load() == 2 })
	write()
	Until(func() bool { return a.receive()+b.receive() >= 20 })
	Print(name+" first member", a.commit())
	Print(name+" second member", b.commit())
	b.client.Close()
	Until(func() bool { return a.owned.Load() == 4 })
	write()
	Until(func() bool { return a.receive() >= 20 })
	Print(name+" after a leave", a.commit())
	Print(name+" committed", committed(name)...)
	Print(name+" described", Must(admin.ListGroupsByType(ctx, []string{"consumer"}))[Prefix+name].Group != "")
}

func seek() {
	topic := createTopic("seek", 1)
	producer := newClient()
	defer producer.Close()
	for i := range time.Duration(10) {
		Check(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Timestamp: T0.Add(i * time.Second)}).FirstErr())
	}
	first := func(from kgo.Offset) int64 {
		return read(topic, from, func(*kgo.Record) bool { return true })[0].Offset
	}
	Print("seek offset", first(kgo.NewOffset().At(7)))
	Print("seek beginning", first(kgo.NewOffset().AtStart()))
	Print("seek two before the end", first(kgo.NewOffset().AtEnd().Relative(-2)))
	Print("seek time", first(kgo.NewOffset().AfterMilli(T0.UnixMilli()+4500)))
	Print("seek ends", Must(admin.ListStartOffsets(ctx, topic))[topic][0].Offset, Must(admin.ListEndOffsets(ctx, topic))[topic][0].Offset)
}

func transactions() {
	source, topic := createTopic("source", 1), createTopic("transactions", 1)
	id := kgo.TransactionalID(Prefix + "id")
	write := func(client *kgo.Client, topic string, values ...string) {
		for _, value := range values {
			Check(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
		}
	}
	write(newClient(), source, "a", "b")
	session := Must(kgo.NewGroupTransactSession(options(id, kgo.ConsumerGroup(Prefix+"offsets"), kgo.ConsumeTopics(source))...))
	first, second := session.Client(), newClient(id)
	Check(session.Begin())
	for copied := 0; copied < 2; {
		session.PollFetches(ctx).EachRecord(func(r *kgo.Record) { write(first, topic, string(r.Value)); copied++ })
	}
	Must(session.End(ctx, kgo.TryCommit))
	Check(session.Begin())
	write(first, topic, "aborted")
	Must(session.End(ctx, kgo.TryAbort))
	Check(session.Begin())
	write(first, topic, "fenced")
	Check(second.BeginTransaction())
	write(second, topic, "z")
	Check(second.EndTransaction(ctx, kgo.TryCommit))
	var fenced *kerr.Error
	if !errors.As(first.EndTransaction(ctx, kgo.TryCommit), &fenced) {
		panic("the first producer was not fenced")
	}
	Print("transactions fenced", fenced.Message)
	for i, level := range []kgo.IsolationLevel{kgo.ReadCommitted(), kgo.ReadUncommitted()} {
		var words []any
		for _, r := range read(topic, kgo.NewOffset().AtStart(), func(r *kgo.Record) bool { return string(r.Value) == "z" }, kgo.FetchIsolationLevel(level)) {
			words = append(words, fmt.Sprintf("%d=%s", r.Offset, r.Value))
		}
		Print("transactions read "+[]string{"committed", "uncommitted"}[i], words...)
	}
	Print("transactions offsets", committed("offsets")...)
}
