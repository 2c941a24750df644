# Three brokers for development, with the variables of the apache/kafka image. docs/start/docker.md builds the image.
#
#   docker compose -f examples/compose.yml up --wait
#
# Clients connect to localhost:29092 from this machine, and to kafka-1:19092 from another container.
# The console is at http://localhost:9480.
name: ottla

x-environment: &environment
  CLUSTER_ID: b3R0bGEtY29tcG9zZS0wMQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  # This is for commands such as `docker compose exec kafka-1 ottla status`.
  OTTLA_BOOTSTRAP: localhost:19092

x-broker: &broker
  image: ${IMAGE:-ottla:0.5.0}
  # A broker that stops alone waits up to 60 seconds until the others can do without it.
  stop_grace_period: 90s

services:
  kafka-1:
    <<: *broker
    ports: ["127.0.0.1:29092:9092", "127.0.0.1:9480:9480"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:29092
      OTTLA_CONSOLE_LISTENER: ":9480"
      OTTLA_CONSOLE_OPEN: "true"

  kafka-2:
    <<: *broker
    ports: ["127.0.0.1:29192:9092"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://localhost:29192

  kafka-3:
    <<: *broker
    ports: ["127.0.0.1:29292:9092"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://localhost:29292

volumes:
  data-1:
  data-2:
  data-3:
