# The node of compose.yaml. It admits everybody, so publish its ports on 127.0.0.1 only.
id: 1
clusterId: dev
data: /var/lib/varve/dev/n1
formatIfMissing: true
healAfterMs: 15m
listen: 0.0.0.0:9101
peers: [1@127.0.0.1:9101]
allowPlaintext: true
allowAnonymous: true
topics:
  - events:partitions=3

# Kafka and RocketMQ tell their clients where to connect, so the host and the other containers need a listener each.
kafka:
  listen: 0.0.0.0:9092
  allowAnonymous: true
  autoCreateTopics: true
  listeners:
    - { name: containers, listen: 0.0.0.0:19092, advertise: varve:19092, allowAnonymous: true }
rocketmq:
  listen: 0.0.0.0:9876
  allowAnonymous: true
  autoCreateTopics: true
  listeners:
    - { name: containers, listen: 0.0.0.0:19876, advertise: varve:19876, allowAnonymous: true }

amqp: { listen: 0.0.0.0:5672, allowAnonymous: true }
openwire: { listen: 0.0.0.0:61616, allowAnonymous: true }
stomp: { listen: 0.0.0.0:61613, allowAnonymous: true }
mqtt: { listen: 0.0.0.0:1883, allowAnonymous: true }
http: { listen: 0.0.0.0:15672, allowAnonymous: true, allowedHosts: varve }
