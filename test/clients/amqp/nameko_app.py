"""Nameko services with default settings. Each consumes requests and replies on one channel, with a prefetch of 10 for each consumer."""
import eventlet
import eventlet.tpool

eventlet.monkey_patch()

import os
import sys
import time

from nameko.events import EventDispatcher, event_handler
from nameko.rpc import RpcProxy, rpc
from nameko.runners import ServiceRunner
from nameko.standalone.rpc import ClusterRpcProxy

CALLS = 30
PRICES, ORDERS = (sys.argv[2] + name for name in ["prices", "orders"])
heard = []


class Prices:
    name = PRICES

    @rpc
    def price(self, item):
        time.sleep(0.2)
        return item

    @event_handler(ORDERS, "ordered")
    def on_ordered(self, item):
        heard.append(item)


class Orders:
    name = ORDERS
    prices = RpcProxy(PRICES)
    dispatch = EventDispatcher()

    @rpc
    def total(self, item):
        self.dispatch("ordered", item)
        return self.prices.price(item)


def config_of(addresses):
    return {"AMQP_URI": ";".join("amqp://guest:guest@" + each for each in addresses)}


def start_services(addresses):
    runner = ServiceRunner(config_of(addresses))
    runner.add_service(Prices)
    runner.add_service(Orders)
    runner.start()
    return runner


def answered(orders):
    """How many nested calls get their result within a minute."""
    count = 0
    with eventlet.Timeout(60, False):
        for item, call in enumerate([orders.total.call_async(item) for item in range(CALLS)]):
            count += call.result() == item
    return count


addresses = sys.argv[1].split(",")
runner = start_services(addresses[:1])
# See prefetch.mjs. The services lose their connection to another node while they are busy. RabbitMQ keeps their queues on the first.
is_disturbed = "--disturbed" in sys.argv
if is_disturbed:
    runner.stop()
    start_services(addresses[1:])
with ClusterRpcProxy(config_of(addresses[:1]), timeout=120) as cluster:
    calls = [cluster[ORDERS].total.call_async(item) for item in range(CALLS)]
    if is_disturbed:
        print("busy", flush=True)
        eventlet.tpool.execute(sys.stdin.readline)
        print(answered(cluster[ORDERS]), flush=True)
        os._exit(0)
    print("nested calls:", [call.result() for call in calls] == list(range(CALLS)))
    while len(heard) < CALLS:
        time.sleep(0.1)
    print("events:", sorted(heard) == list(range(CALLS)), flush=True)
    os._exit(0)
