"""The scenarios of suite.mjs with confluent-kafka for Python, which wraps librdkafka."""
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

T0 = 1_600_000_000_000
WAIT_LIMIT_S = 120
ADDRESS, PREFIX = sys.argv[1:]
COMMON = {"bootstrap.servers": ADDRESS}
admin = AdminClient(COMMON)


def show(name, *words):
    print(f"{name}:", *words, flush=True)


def create_topic(name, partitions=1):
    topic = PREFIX + name
    admin.create_topics([NewTopic(topic, partitions, 3, config={"retention.ms": "-1"})])[topic].result()
    return topic


def new_producer(settings=None):
    return Producer({**COMMON, "enable.idempotence": True, **(settings or {})})


class Member:
    """A consumer and the records that it has received."""

    def __init__(self, group, settings=None):
        defaults = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "fetch.wait.max.ms": 100}
        self.consumer = Consumer({**COMMON, **defaults, "group.id": PREFIX + group, **(settings or {})})
        self.records = []

    def owns(self, count):
        return len(self.consumer.assignment()) == count

    def commit(self):
        self.consumer.commit(asynchronous=False)
        offsets = [record.offset() for record in self.records]
        self.records.clear()
        return f"{len(offsets)} records, offsets {min(offsets)}-{max(offsets)}"

    def committed(self, topic, count):
        return [found.offset for found in self.consumer.committed([TopicPartition(topic, i) for i in range(count)])]


def until(condition, *members):
    """Polls the members until the condition holds."""
    deadline = time.monotonic() + WAIT_LIMIT_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError
        for member in members:
            for record in member.consumer.consume(100, 0.05):
                if record.error():
                    print(record.error(), file=sys.stderr)
                else:
                    member.records.append(record)


def produce():
    topic = create_topic("produce")
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        producer = new_producer({"compression.type": codec})
        results = []
        for i in range(3):
            value = "x" * 1000 * i if i < 2 else None
            report = lambda error, record: results.append(error or record.offset())
            producer.produce(topic, value, codec, headers={"h": str(i)}, timestamp=T0 + i, on_delivery=report)
        producer.flush()
        show(f"produce {codec}", results[0])
    member = Member("produce", {"check.crcs": True})
    member.consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    until(lambda: len(member.records) >= 15, member)
    for record in member.records:
        size = "null" if record.value() is None else len(record.value())
        header = dict(record.headers())["h"].decode()
        show(f"read {record.offset()}", record.key().decode(), size, header, record.timestamp()[1] - T0)
    member.consumer.close()


def group(name, settings):
    topic = create_topic(name, 4)
    producer = new_producer()

    def write():
        for i in range(20):
            producer.produce(topic, "v", partition=i % 4)
        producer.flush()

    a, b = Member(name, settings), Member(name, settings)
    for member in (a, b):
        member.consumer.subscribe([topic])
    until(lambda: a.owns(2) and b.owns(2), a, b)
    write()
    until(lambda: len(a.records) + len(b.records) >= 20, a, b)
    show(f"{name} first member", a.commit())
    show(f"{name} second member", b.commit())
    b.consumer.close()
    until(lambda: a.owns(4), a)
    write()
    until(lambda: len(a.records) >= 20, a)
    show(f"{name} after a leave", a.commit())
    show(f"{name} committed", *a.committed(topic, 4))
    a.consumer.close()


def seek():
    topic = create_topic("seek")
    producer = new_producer()
    for i in range(10):
        producer.produce(topic, "v", timestamp=T0 + 1000 * i)
    producer.flush()
    member = Member("seek")
    member.consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    until(lambda: member.records, member)
    [at_time] = member.consumer.offsets_for_times([TopicPartition(topic, 0, T0 + 4500)])
    for name, offset in [("offset", 7), ("beginning", OFFSET_BEGINNING), ("time", at_time.offset), ("out of range", 99)]:
        member.records.clear()
        member.consumer.seek(TopicPartition(topic, 0, offset))
        until(lambda: member.records, member)
        show(f"seek {name}", member.records[0].offset())
    show("seek ends", *member.consumer.get_watermark_offsets(TopicPartition(topic, 0)))
    member.consumer.close()


def transactions():
    topic = create_topic("transactions")

    def begin(producer, *values):
        producer.begin_transaction()
        for value in values:
            producer.produce(topic, value)
        producer.flush()

    first, second = (new_producer({"transactional.id": PREFIX + "id"}) for _ in range(2))
    source = Member("offsets")
    first.init_transactions()
    begin(first, "a", "b")
    first.send_offsets_to_transaction([TopicPartition(topic, 0, 2)], source.consumer.consumer_group_metadata())
    first.commit_transaction()
    begin(first, "aborted")
    first.abort_transaction()
    begin(first, "fenced")
    second.init_transactions()
    begin(second, "z")
    second.commit_transaction()
    try:
        first.commit_transaction()
        show("transactions fenced", "committed")
    except KafkaException as error:
        show("transactions fenced", error.args[0].name())
    for level in ["committed", "uncommitted"]:
        member = Member(level, {"isolation.level": f"read_{level}"})
        member.consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        until(lambda: any(record.value() == b"z" for record in member.records), member)
        show(f"transactions read {level}", *(f"{record.offset()}={record.value().decode()}" for record in member.records))
        member.consumer.close()
    show("transactions offsets", *source.committed(topic, 1))
    source.consumer.close()


produce()
group("group-classic", {"heartbeat.interval.ms": 200, "partition.assignment.strategy": "cooperative-sticky"})
group("group-consumer", {"group.protocol": "consumer"})
seek()
transactions()
