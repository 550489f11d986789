"""Paho for Python, with MQTT 3.1.1 and 5, over TCP and WebSocket."""
import itertools
import queue
import sys

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

address, prefix = sys.argv[1:]
tcp, _, websocket, _ = (itertools.cycle(each.split(',')) for each in address.split(';'))
WAIT = 60


class Client(mqtt.Client):
    def __init__(self, version, transport, name='', will=None):
        clean = None if version == mqtt.MQTTv5 else name == ''
        super().__init__(mqtt.CallbackAPIVersion.VERSION2, name, clean, protocol=version, transport=transport)
        self.answers, self.messages = queue.Queue(), queue.Queue()
        self.on_connect = lambda _, __, flags, *rest: self.answers.put(flags.session_present)
        self.on_subscribe = lambda _, __, mid, codes, props: self.answers.put([code.value for code in codes])
        self.on_message = lambda _, __, message: self.messages.put(message)
        self.ws_set_options(path='/ws')
        if will:
            self.will_set(will, 'gone', qos=1)
        options = {}
        if version == mqtt.MQTTv5 and name:
            options = {'clean_start': False, 'properties': Properties(PacketTypes.CONNECT)}
            options['properties'].SessionExpiryInterval = 600
        host, port = next(tcp if transport == 'tcp' else websocket).split(':')
        self.connect(host, int(port), **options)
        self.loop_start()
        self.resumed = self.answers.get(timeout=WAIT)

    def listen(self, topic):
        self.subscribe(topic, qos=1)
        return self.answers.get(timeout=WAIT)

    def send(self, topic, payload, **options):
        self.publish(topic, payload, qos=1, **options).wait_for_publish(WAIT)

    def take(self):
        message = self.messages.get(timeout=WAIT)
        return message.payload.decode(), message.qos, message.retain

    def leave(self):
        self.disconnect()
        self.loop_stop()


for label, version, transport in [('v3', mqtt.MQTTv311, 'tcp'), ('v5', mqtt.MQTTv5, 'tcp'), ('ws', mqtt.MQTTv5, 'websockets')]:
    t = prefix + label
    publisher, session = Client(version, transport), Client(version, transport, t)
    print(f'{label} subscribe:', session.resumed, session.listen(t + '/#'))
    session.leave()
    for sent in [publisher.publish(t + '/a', str(i), qos=1) for i in range(200)]:
        sent.wait_for_publish(WAIT)
    session = Client(version, transport, t)
    print(f'{label} backlog:', session.resumed, [session.take()[0] for _ in range(200)] == [str(i) for i in range(200)])
    mortal = Client(version, transport, will=t + '/will')
    mortal.loop_stop()
    mortal.socket().close()
    print(f'{label} will:', session.take())
    publisher.send(t + 'state', 'on', retain=True)
    publisher.listen(t + 'state')
    print(f'{label} retained:', publisher.take())

properties = Properties(PacketTypes.PUBLISH)
properties.UserProperty = [('b', '1'), ('7', ''), ('b', '2')]
publisher.send(t + '/p', 'x', properties=properties)
print('order of user properties:', session.messages.get(timeout=WAIT).properties.UserProperty)
