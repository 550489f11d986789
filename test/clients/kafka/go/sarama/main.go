// The scenarios of suite.mjs with Sarama, at its default protocol version.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/IBM/sarama"

	. "varve/clients/scenario"
)

var (
	client = Must(sarama.NewClient(Brokers, newConfig()))
	admin  = Must(sarama.NewClusterAdminFromClient(client))
)

func main() {
	produce()
	group()
	seek()
	transactions()
}

func newConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Net.MaxOpenRequests = 1
	config.Metadata.Retry.Max = 50
	config.Producer.Retry.Max = 50
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Group.Heartbeat.Interval = 200 * time.Millisecond
	return config
}

func createTopic(name string, partitions int32) string {
	forever := "-1"
	detail := sarama.TopicDetail{NumPartitions: partitions, ReplicationFactor: 3, ConfigEntries: map[string]*string{"retention.ms": &forever}}
	Check(admin.CreateTopic(Prefix+name, &detail, false))
	return Prefix + name
}

// read consumes partition 0 from an offset, up to the first record that isLast accepts.
func read(config *sarama.Config, topic string, from int64, isLast func(*sarama.ConsumerMessage) bool) (records []*sarama.ConsumerMessage) {
	consumer := Must(sarama.NewConsumer(Brokers, config))
	defer consumer.Close()
	partition := Must(consumer.ConsumePartition(topic, 0, from))
	defer partition.Close()
	for record := range partition.Messages() {
		if records = append(records, record); isLast(record) {
			break
		}
	}
	return records
}

func committed(group, topic string, partitions ...int32) (offsets []any) {
	response := Must(admin.ListConsumerGroupOffsets(Prefix+group, map[string][]int32{topic: partitions}))
	for _, partition := range partitions {
		offsets = append(offsets, response.GetBlock(topic, partition).Offset)
	}
	return offsets
}

func produce() {
	topic := createTopic("produce", 1)
	for _, codec := range Codecs {
		config := newConfig()
		Check(config.Producer.Compression.UnmarshalText([]byte(codec)))
		producer := Must(sarama.NewSyncProducer(Brokers, config))
		var records []*sarama.ProducerMessage
		for i, value := range Values {
			headers := []sarama.RecordHeader{{Key: []byte("h"), Value: fmt.Append(nil, i)}}
			timestamp := T0.Add(time.Duration(i) * time.Millisecond)
			records = append(records, &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(codec), Value: sarama.ByteEncoder(value), Headers: headers, Timestamp: timestamp})
		}
		Check(producer.SendMessages(records))
		Print("produce "+codec, records[0].Offset)
		Check(producer.Close())
	}
	for _, r := range read(newConfig(), topic, sarama.OffsetOldest, func(r *sarama.ConsumerMessage) bool { return r.Offset >= 14 }) {
		PrintRecord(r.Offset, r.Key, r.Value, r.Headers[0].Value, r.Timestamp)
	}
}

// member handles a consumer group's sessions. The mutex guards the fields of all members.
type member struct {
	owned   int
	offsets []int64
}

var mutex sync.Mutex

func locked[T any](run func() T) T {
	mutex.Lock()
	defer mutex.Unlock()
	return run()
}

func (m *member) Setup(session sarama.ConsumerGroupSession) error {
	return locked(func() error { m.owned = len(session.Claims()[Prefix+"group"]); return nil })
}

func (m *member) Cleanup(sarama.ConsumerGroupSession) error {
	return locked(func() error { m.owned = 0; return nil })
}

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		session.MarkMessage(record, "")
		session.Commit()
		mutex.Lock()
		m.offsets = append(m.offsets, record.Offset)
		mutex.Unlock()
	}
	return nil
}

func (m *member) take() string {
	return locked(func() string { defer func() { m.offsets = nil }(); return Span(m.offsets) })
}

func group() {
	topic := createTopic("group", 4)
	producer := Must(sarama.NewSyncProducer(Brokers, newConfig()))
	defer producer.Close()
	write := func() {
		for i := range int32(20) {
			Check(producer.SendMessages([]*sarama.ProducerMessage{{Topic: topic, Partition: i % 4}}))
		}
	}
	join := func(m *member) sarama.ConsumerGroup {
		group := Must(sarama.NewConsumerGroup(Brokers, Prefix+"group", newConfig()))
		go func() {
			for !errors.Is(group.Consume(context.Background(), []string{topic}, m), sarama.ErrClosedConsumerGroup) {
			}
		}()
		return group
	}
	until := func(holds func() bool) { Until(func() bool { return locked(holds) }) }
	var a, b member
	first, second := join(&a), join(&b)
	until(func() bool { return a.owned == 2 && b.owned == 2 })
	write()
	until(func() bool { return len(a.offsets)+len(b.offsets) >= 20 })
	Print("group first member", a.take())
	Print("group second member", b.take())
	Check(second.Close())
	until(func() bool { return a.owned == 4 })
	write()
	until(func() bool { return len(a.offsets) >= 20 })
	Print("group after a leave", a.take())
	Check(first.Close())
	Print("group committed", committed("group", topic, 0, 1, 2, 3)...)
}

func seek() {
	topic := createTopic("seek", 1)
	producer := Must(sarama.NewSyncProducer(Brokers, newConfig()))
	defer producer.Close()
	for i := range time.Duration(10) {
		Check(producer.SendMessages([]*sarama.ProducerMessage{{Topic: topic, Timestamp: T0.Add(i * time.Second)}}))
	}
	offsetAt := func(timestamp int64) int64 { return Must(client.GetOffset(topic, 0, timestamp)) }
	first := func(from int64) int64 {
		return read(newConfig(), topic, from, func(*sarama.ConsumerMessage) bool { return true })[0].Offset
	}
	Print("seek offset", first(7))
	Print("seek beginning", first(sarama.OffsetOldest))
	Print("seek time", first(offsetAt(T0.UnixMilli()+4500)))
	Print("seek ends", offsetAt(sarama.OffsetOldest), offsetAt(sarama.OffsetNewest))
}

func transactions() {
	topic := createTopic("transactions", 1)
	config := newConfig()
	config.Producer.Transaction.ID = Prefix + "id"
	begin := func(producer sarama.SyncProducer, values ...string) sarama.SyncProducer {
		Check(producer.BeginTxn())
		for _, value := range values {
			Check(producer.SendMessages([]*sarama.ProducerMessage{{Topic: topic, Value: sarama.StringEncoder(value)}}))
		}
		return producer
	}
	first := begin(Must(sarama.NewSyncProducer(Brokers, config)), "a", "b")
	Check(first.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{topic: {{Offset: 2}}}, Prefix+"offsets"))
	Check(first.CommitTxn())
	Check(begin(first, "aborted").AbortTxn())
	begin(first, "fenced")
	Check(begin(Must(sarama.NewSyncProducer(Brokers, config)), "z").CommitTxn())
	var fenced sarama.KError
	if !errors.As(first.CommitTxn(), &fenced) {
		panic("the first producer was not fenced")
	}
	Print("transactions fenced", "error", int(fenced))
	for i, level := range []sarama.IsolationLevel{sarama.ReadCommitted, sarama.ReadUncommitted} {
		config := newConfig()
		config.Consumer.IsolationLevel = level
		var words []any
		for _, r := range read(config, topic, sarama.OffsetOldest, func(r *sarama.ConsumerMessage) bool { return string(r.Value) == "z" }) {
			words = append(words, fmt.Sprintf("%d=%s", r.Offset, r.Value))
		}
		Print("transactions read "+[]string{"committed", "uncommitted"}[i], words...)
	}
	Print("transactions offsets", committed("offsets", topic, 0)...)
}
