"""Nameko services with default settings. Each consumes requests and replies on one channel, with a prefetch of 10 for each consumer."""
import eventlet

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


config = {"AMQP_URI": "amqp://guest:guest@" + sys.argv[1].split(",")[0]}
runner = ServiceRunner(config)
runner.add_service(Prices)
runner.add_service(Orders)
runner.start()
with ClusterRpcProxy(config, timeout=120) as cluster:
    calls = [cluster[ORDERS].total.call_async(item) for item in range(CALLS)]
    print("nested calls:", [call.result() for call in calls] == list(range(CALLS)))
    while len(heard) < CALLS:
        time.sleep(0.1)
    print("events:", sorted(heard) == list(range(CALLS)), flush=True)
    os._exit(0)
