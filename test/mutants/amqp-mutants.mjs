/** Bugs planted in the AMQP listener, one at a time (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const broker = (test) => ({ files: ['test/brokers/amqp/broker.test.ts'], test });

export const amqpMutants = [
  {
    name: 'amqp-confirm-covers-a-nack',
    says: 'a multiple confirm also covers a message that was not stored',
    file: 'src/brokers/amqp/server/confirms.ts',
    changes: [['while (results.get(this.#confirmed + 1) === isStored)', 'while (results.has(this.#confirmed + 1))']],
    killer: { files: ['test/brokers/amqp/routing.test.ts'] },
  },
  {
    name: 'amqp-stale-route',
    says: 'a routing key that was used before ignores later bindings',
    file: 'src/brokers/amqp/routing/exchanges.ts',
    changes: [['topology.watch((change) => {\n      this.#forgetRoutes();', 'topology.watch((change) => {']],
    killer: broker('used before'),
  },
  {
    name: 'amqp-close-acknowledges',
    says: 'a closing channel drops its unacknowledged deliveries',
    file: 'src/brokers/amqp/server/consumers.ts',
    changes: [["this.#take(0, true), 'release')", "this.#take(0, true), 'ack')"]],
    killer: broker('held for too long'),
  },
  {
    name: 'amqp-ignores-password',
    says: 'a listener with users accepts any password',
    file: 'src/brokers/amqp/server/handshake.ts',
    changes: [['transport.mechanisms.length === 0', 'true']],
    killer: broker('admitted by default'),
  },
  {
    name: 'amqp-reads-without-right',
    says: 'a client gets messages from a queue that it may not read',
    file: 'src/brokers/amqp/server/consumers.ts',
    changes: [["    this.#channel.host.authorize('read', 'queue', name);\n", '']],
    killer: broker('are needed, and enough'),
  },
];
