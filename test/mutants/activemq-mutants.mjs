/** Bugs planted in the ActiveMQ listeners, one at a time (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const openWire = { workload: 'openwire', seeds: [1, 10] };
const stomp = { workload: 'stomp', seeds: [1, 10] };

export const activeMqMutants = [
  {
    name: 'openwire-repeat-stored-twice',
    says: 'a send that a failover client repeats is stored again',
    file: 'src/brokers/activemq/openwire/session.ts',
    changes: [['if (messageId.producerSequenceId > 0)', 'if (messageId.producerSequenceId < 0)']],
    killer: openWire,
  },
  {
    name: 'jms-seen-message-not-flagged',
    says: 'what a closing consumer has seen comes again without the redelivered flag',
    file: 'src/brokers/activemq/jms/consumer.ts',
    changes: [['sequence <= lastSeen ||', 'sequence > lastSeen ||']],
    killer: openWire,
  },
  {
    name: 'jms-commit-without-acks',
    says: 'a transaction stores its sends, and gives back the messages that it has acknowledged',
    file: 'src/brokers/activemq/jms/client.ts',
    changes: [['commit({ publish, ack, ', 'commit({ publish, release: ack, ']],
    killer: stomp,
  },
  {
    name: 'jms-scheduled-topic-early',
    says: 'a scheduled message for a topic is delivered at once',
    file: 'src/brokers/activemq/jms/router.ts',
    changes: [['if (!isTopic(destination) || delayMs !== undefined) {', 'if (!isTopic(destination)) {']],
    killer: stomp,
  },
];
