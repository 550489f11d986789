"""Scenarios with pika's blocking connection: the tutorials, transactions, and what amqplib cannot send."""
import sys
from itertools import islice

import pika
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker, NackError, UnroutableError

ADDRESSES, PREFIX = sys.argv[1].split(","), sys.argv[2]
connections = []


def connect():
    """A channel on a new connection, to the next node."""
    host, port = ADDRESSES[len(connections) % len(ADDRESSES)].split(":")
    connections.append(pika.BlockingConnection(pika.ConnectionParameters(host, int(port))))
    return connections[-1].channel()


def scenario(steps):
    try:
        result = steps(connect(), PREFIX + steps.__name__)
    except (ChannelClosedByBroker, ConnectionClosedByBroker) as error:
        result = f"{type(error).__name__} {error.reply_code} {error.reply_text.split(':')[0]}"
    print(f"{steps.__name__.replace('_', ' ')}: {result}", flush=True)
    while connections:
        connection = connections.pop()
        if connection.is_open:
            connection.close()


def fill(channel, queue, bodies, **arguments):
    channel.queue_declare(queue, durable=True, arguments=arguments)
    channel.confirm_delivery()
    for body in bodies:
        channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2))


def take(channel, queue, count):
    """Waits for messages, and marks the redelivered ones."""
    deliveries = islice(channel.consume(queue, auto_ack=True), count)
    return [body.decode() + "*" * method.redelivered for method, _, body in deliveries]


def depth(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


@scenario
def capabilities(channel, _):
    return sorted(name for name, isOn in channel.connection._impl.server_capabilities.items() if isOn)


@scenario
def work_queue(channel, queue):
    fill(channel, queue, "abc")
    worker = connect()
    worker.basic_qos(prefetch_count=1)
    done = []
    for method, _, body in islice(worker.consume(queue), 3):
        done.append((body, depth(channel, queue)))
        worker.basic_ack(method.delivery_tag)
    return done


@scenario
def exchange_types(channel, name):
    received = []
    for kind, key in [("fanout", ""), ("direct", "b.error"), ("topic", "*.error")]:
        channel.exchange_declare(name + kind, kind)
        subscriber = connect()
        queue = subscriber.queue_declare("", exclusive=True).method.queue
        subscriber.queue_bind(queue, name + kind, key)
        for routing_key in ["a.info", "a.error", "b.error"]:
            channel.basic_publish(name + kind, routing_key, routing_key)
        received += take(subscriber, queue, 1)
    return received


@scenario
def direct_reply_to(server, queue):
    server.queue_declare(queue)
    client = connect()
    replies = []
    client.basic_consume("amq.rabbitmq.reply-to", lambda *delivery: replies.append(delivery[3]), auto_ack=True)
    client.basic_publish("", queue, "ping", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
    _, properties, body = next(server.consume(queue, auto_ack=True))
    declared = server.queue_declare(properties.reply_to, passive=True).method
    server.basic_publish("", properties.reply_to, body.upper())
    while not replies:
        client.connection.process_data_events(1)
    return properties.reply_to.startswith("amq.rabbitmq.reply-to."), declared.consumer_count, replies


@scenario
def confirms(channel, queue):
    fill(channel, queue, "a", **{"x-max-length": 1, "x-overflow": "reject-publish"})
    errors = []
    for key in [queue, queue + "-missing"]:
        try:
            channel.basic_publish("", key, "b", mandatory=True)
        except (NackError, UnroutableError) as error:
            errors.append(type(error).__name__)
    return errors


@scenario
def binary_routing_key(channel, queue):
    fill(channel, queue, "")
    channel.exchange_declare(queue, "fanout")
    channel.queue_bind(queue, queue)
    channel.basic_publish(queue, b"\xff\x00", "m", pika.BasicProperties(correlation_id=b"\xfe", headers={b"\xfd": 2**62}))
    method, properties, _ = channel.basic_get(queue)
    return method.routing_key, properties.correlation_id, properties.headers


@scenario
def commit_and_rollback(channel, queue):
    fill(channel, queue, "")
    publisher = connect()
    publisher.tx_select()
    publisher.basic_publish("", queue, "rolled back")
    publisher.tx_rollback()
    for body in "ab":
        publisher.basic_publish("", queue, body)
    before = depth(publisher, queue)
    publisher.tx_commit()
    publisher.tx_commit()
    return before, depth(channel, queue), take(channel, queue, 2)


@scenario
def acknowledge_and_publish_in_one_transaction(channel, name):
    fill(channel, name + "in", "ab")
    worker = connect()
    worker.queue_declare(name + "out")
    worker.tx_select()
    first, second = (worker.basic_get(name + "in")[0].delivery_tag for _ in "ab")
    worker.basic_ack(second, multiple=True)
    worker.tx_rollback()
    worker.basic_ack(first, multiple=True)
    worker.basic_publish("", name + "out", "A")
    worker.tx_commit()
    worker.basic_ack(second)
    worker.close()
    return take(channel, name + "in", 1), take(connect(), name + "out", 1)


@scenario
def reject_in_a_transaction(channel, queue):
    fill(channel, queue, "ab")
    worker = connect()
    worker.tx_select()
    for requeue in [False, True]:
        worker.basic_reject(worker.basic_get(queue)[0].delivery_tag, requeue)
    before = depth(worker, queue)
    worker.tx_commit()
    return before, take(channel, queue, 1)


@scenario
def return_in_a_transaction(channel, queue):
    returned = []
    channel.add_on_return_callback(lambda _, method, __, body: returned.append((method.reply_code, body)))
    channel.tx_select()
    channel.basic_publish("", queue, "m", mandatory=True)
    channel.tx_commit()
    channel.connection.process_data_events(0)
    return returned


@scenario
def commit_to_a_full_queue(channel, queue):
    fill(channel, queue, "a", **{"x-max-length": 1, "x-overflow": "reject-publish"})
    publisher = connect()
    publisher.tx_select()
    publisher.basic_publish("", queue, "b")
    publisher.tx_commit()


@scenario
def commit_without_select(channel, _):
    channel.tx_commit()


@scenario
def rollback_without_select(channel, _):
    channel.tx_rollback()


@scenario
def transactions_after_confirms(channel, _):
    channel.confirm_delivery()
    channel.tx_select()


@scenario
def confirms_after_transactions(channel, _):
    channel.tx_select()
    channel.confirm_delivery()


@scenario
def prefetch_size(channel, _):
    channel.basic_qos(prefetch_size=1)


@scenario
def recover_without_requeue(channel, _):
    channel.basic_recover(requeue=False)


@scenario
def flow(channel, _):
    channel.flow(True)
    channel.flow(False)
