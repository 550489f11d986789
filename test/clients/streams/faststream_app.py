"""FastStream: a subscriber replays a stream, and three share a consistent-hash exchange."""
import asyncio
import sys

from faststream import Context
from faststream.rabbit import Channel, ExchangeType, QueueType, RabbitBroker, RabbitExchange, RabbitQueue

address, prefix = sys.argv[1].split(",")[0], sys.argv[2]
url = f"amqp://guest:guest@{address}/"
events = RabbitQueue(f"{prefix}events", queue_type=QueueType.STREAM, durable=True, arguments={"x-max-age": "1D"})
orders = RabbitExchange(f"{prefix}orders", type=ExchangeType.X_CONSISTENT_HASH, durable=True)


async def replay(offset, count):
    broker, seen = RabbitBroker(url, logger=None), asyncio.Queue()

    @broker.subscriber(events, channel=Channel(prefetch_count=1), consume_args={"x-stream-offset": offset})
    async def on_event(body: dict, message=Context()):
        await seen.put((message.headers["x-stream-offset"], body["n"], message.headers["tenant"], message.correlation_id))

    await broker.start()
    print(f"stream from {offset}:", [await seen.get() for _ in range(count)])
    await broker.stop()


async def main():
    broker, seen = RabbitBroker(url, logger=None), asyncio.Queue()

    def add_shard(shard):
        @broker.subscriber(RabbitQueue(f"{prefix}shard{shard}", durable=True, routing_key=f"{shard + 1}"), orders)
        async def on_order(body: str):
            await seen.put((body, shard))

    for shard in range(3):
        add_shard(shard)
    await broker.start()
    await broker.declare_queue(events)
    for n in range(5):
        await broker.publish({"n": n}, queue=events, headers={"tenant": "a"}, correlation_id=f"c{n}")
    await replay("first", 5)
    await replay(3, 2)
    for n in range(20):
        await broker.publish(f"order-{n:02}", exchange=orders, routing_key=f"customer-{n % 10}")
    print("shards:", [shard for _, shard in sorted([await seen.get() for _ in range(20)])])
    await broker.stop()


asyncio.run(asyncio.wait_for(main(), 120))
