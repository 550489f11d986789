/** Bugs planted in the AMQP listener, one at a time (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const broker = (test) => ({ files: ['test/brokers/amqp/broker.test.ts'], test });
const simulation = { workload: 'amqp', seeds: [1, 10] };

export const amqpMutants = [
  {
    name: 'amqp-confirm-covers-a-nack',
    says: 'a multiple confirm also covers a message that was not stored',
    file: 'src/brokers/amqp/server/confirms.ts',
    changes: [['results[count] === isStored', 'results[count] !== undefined']],
    killer: { files: ['test/brokers/amqp/routing.test.ts'] },
  },
  {
    name: 'amqp-stale-route',
    says: 'a routing key that was used before ignores later bindings',
    file: 'src/exchange/routing/exchanges.ts',
    changes: [['topology.watch((change) => {\n      this.#forgetRoutes();', 'topology.watch((change) => {']],
    killer: broker('used before'),
  },
  {
    name: 'amqp-close-acknowledges',
    says: 'a closing channel drops its unacknowledged deliveries',
    file: 'src/brokers/amqp/server/consumers.ts',
    changes: [["'interrupt' : 'release')", "'ack' : 'ack')"]],
    killer: simulation,
  },
  {
    name: 'amqp-rollback-keeps-messages',
    says: 'the messages of a transaction that was rolled back are published by the next commit',
    file: 'src/brokers/amqp/server/transaction.ts',
    changes: [
      ['    this.#publications = [];\n', ''],
      ['channel.consumers.forget(', 'this.#publications = [];\nchannel.consumers.forget('],
    ],
    killer: simulation,
  },
  {
    name: 'amqp-dead-letter-not-kept',
    says: 'an at-least-once dead letter is dropped while its exchange is missing',
    file: 'src/exchange/routing/router.ts',
    changes: [['return { queues: [], message, atLeastOnce };', 'return { queues: [], message };']],
    killer: simulation,
  },
  {
    name: 'amqp-delay-by-own-clock',
    says: 'a node whose clock has jumped ends delays and TTLs early',
    file: 'src/cluster/clock/cluster-clock.ts',
    changes: [['now: () => this.#now()', 'now: machine.now']],
    killer: { ...simulation, flags: ['--only', 'clock-jump'] },
  },
  {
    name: 'amqp-stream-confirms-early',
    says: 'a message is confirmed when only the leader of its stream has it',
    file: 'src/topic-access/appender.ts',
    changes: [["appendBatch(builder, 'all',", 'appendBatch(builder, 1,']],
    killer: { workload: 'streams', seeds: [1, 10], flags: ['--only', 'kill,partition', '--fault-every', '1'] },
  },
  {
    name: 'amqp-stream-consumer-skips',
    says: 'a consumer of a stream skips the message at which its prefetch was used up',
    file: 'src/exchange/streams/consumer.ts',
    changes: [['while (!this.#mayDeliver()) {', 'if (!this.#hasRoom) continue;\nwhile (!this.#mayDeliver()) {']],
    killer: { workload: 'streams', seeds: [1, 10] },
  },
  {
    name: 'amqp-ignores-password',
    says: 'a listener with users accepts any password',
    file: 'src/brokers/amqp/server/handshake.ts',
    changes: [['transport.mechanisms.length === 0 && transport.isAuthenticated', 'true']],
    killer: broker('admitted by default'),
  },
  {
    name: 'amqp-reads-without-right',
    says: 'a client gets messages from a queue that it may not read',
    file: 'src/brokers/amqp/server/consumers.ts',
    changes: [["\n    host.authorize('read', 'queue', name);", '']],
    killer: broker('are needed, and enough'),
  },
  {
    name: 'amqp-lost-owner-stays',
    says: 'a connection stays open after its exclusive queue has gone to another',
    file: 'src/brokers/amqp/server/connection.ts',
    changes: [['onLost: (error) => this.fail(error),', '']],
    killer: { workload: 'devices', seeds: [1, 30] },
  },
];
