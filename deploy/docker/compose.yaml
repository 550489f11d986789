# One node with every protocol, for development: no TLS and no passwords. The console is at http://localhost:15672.
# Build the image as the Dockerfile says, then:
#
#   docker compose --file deploy/docker/compose.yaml up --wait
#
# Clients are told to connect to 127.0.0.1. For clients in other containers, set VARVE_HOST=varve.
name: varve
services:
  varve:
    image: varve
    pull_policy: never
    command: [dev, --all, --nodes, "1", --bind, 0.0.0.0, --advertise, "${VARVE_HOST:-127.0.0.1}", --data, /var/lib/varve/dev]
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
volumes:
  data:
