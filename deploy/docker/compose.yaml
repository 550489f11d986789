# One node with every protocol, for development: no TLS and no passwords. The console is at http://localhost:15672.
# Build the image as the Dockerfile says, then:
#
#   docker compose --file deploy/docker/compose.yaml up --wait
#
# Clients on the host use 127.0.0.1 and the ports below. Those in other containers use the host name "varve", with port 19092 for Kafka
# and 19876 for RocketMQ: see node.yaml. Varve's own clients work on one side only: set VARVE_HOST=varve for containers.
name: varve
services:
  varve:
    image: varve
    pull_policy: never
    command:
      - node
      - --config=/etc/varve/node.yaml
      - --advertise=${VARVE_HOST:-127.0.0.1}:9101,kafka=127.0.0.1:9092,rocketmq=127.0.0.1:9876
    environment:
      VARVE_HEALTH_URL: http://127.0.0.1:15672/readyz
    init: true
    read_only: true
    cap_drop: [ALL]
    ports:
      - 127.0.0.1:9101:9101 # Varve's own clients
      - 127.0.0.1:9092:9092 # Kafka
      - 127.0.0.1:5672:5672 # AMQP
      - 127.0.0.1:61616:61616 # OpenWire
      - 127.0.0.1:61613:61613 # STOMP
      - 127.0.0.1:1883:1883 # MQTT
      - 127.0.0.1:9876:9876 # RocketMQ
      - 127.0.0.1:15672:15672 # HTTP
    volumes:
      - data:/var/lib/varve
      - ./node.yaml:/etc/varve/node.yaml:ro
volumes:
  data:
