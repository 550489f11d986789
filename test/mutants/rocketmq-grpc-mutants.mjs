/** Bugs planted in RocketMQ's gRPC service. The table has the form of store-mutants.mjs. */
const killer = { workload: 'rocketmq-grpc', seeds: [1, 10] };

export const rocketmqGrpcMutants = [
  {
    name: 'rocketmq-grpc-ack-releases',
    says: 'an acknowledgement is confirmed, but only releases the message',
    file: 'src/brokers/rocketmq/grpc/settling.ts',
    changes: [["{ action: 'accept' }", "{ action: 'release' }"]],
    killer,
  },
  {
    name: 'rocketmq-grpc-invisible-time-ignored',
    says: "a simple consumer's message becomes visible again at once",
    file: 'src/brokers/rocketmq/grpc/receiving.ts',
    changes: [['durationMs: this.#durationMs,', 'durationMs: Math.min(this.#durationMs, 1000),']],
    killer,
  },
  {
    name: 'rocketmq-grpc-fifo-unordered',
    says: 'a FIFO message does not wait for the earlier ones of its message group',
    file: 'src/brokers/rocketmq/grpc/receiving.ts',
    changes: [
      ['.message.properties.get(MESSAGE_GROUP) ?? others', '.message.properties.get(MESSAGE_GROUP + 1) ?? others'],
    ],
    killer,
  },
];
