/** Bugs planted in the MQTT listener, one at a time (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const killer = { workload: 'mqtt', seeds: [1, 10] };

export const mqttMutants = [
  {
    name: 'mqtt-unacknowledged-dropped',
    says: 'what a connection has not acknowledged is removed when it ends',
    file: 'src/brokers/mqtt/send-window.ts',
    changes: [['delivery?.release()', 'delivery?.ack()']],
    killer,
  },
  {
    name: 'mqtt-retained-overtaken',
    says: 'a message is routed before an earlier one that is being retained',
    file: 'src/brokers/mqtt/publisher.ts',
    changes: [['this.#routed !== undefined || message.retain', 'message.retain']],
    killer,
  },
  {
    name: 'mqtt-will-lost-with-node',
    says: 'the wills of a lost node are not published',
    file: 'src/brokers/mqtt/machine.ts',
    changes: [
      [
        'if (session.holder?.id === id) this.#leave(session, entry);',
        'if (session.holder?.id === id) session.holder = undefined;',
      ],
    ],
    killer: { files: ['test/brokers/mqtt/wills-and-virtual-hosts.test.ts'], test: 'node is lost' },
  },
  {
    name: 'mqtt-late-connect',
    says: 'a CONNECT replaces a connection that came after it',
    file: 'src/brokers/mqtt/machine.ts',
    changes: [['old.connection > knownStamp', 'false']],
    killer: { files: ['test/brokers/mqtt/fences.test.ts'], test: 'may be repeated' },
  },
  {
    name: 'mqtt-predecessor-retains',
    says: 'a replaced connection retains messages for as long as it lives',
    file: 'src/brokers/mqtt/machine.ts',
    changes: [['delete session.predecessor;', '']],
    killer: { files: ['test/brokers/mqtt/fences.test.ts'], test: 'fences it' },
  },
  {
    name: 'mqtt-returned-session-expired',
    says: "the operator's limit ends a session whose client has been back since the leader looked",
    file: 'src/brokers/mqtt/machine.ts',
    changes: [['session?.connection !== connection || session.holder !== undefined', 'session === undefined']],
    killer: { files: ['test/brokers/mqtt/session-expiry.test.ts'], test: 'spares a client' },
  },
  {
    name: 'mqtt-subscriptions-unfenced',
    says: 'a replaced connection changes subscriptions',
    file: 'src/brokers/mqtt/subscriptions.ts',
    changes: [
      ['if (this.#isSuccessor) await this.#broker.engine.topology', 'if (false) await this.#broker.engine.topology'],
    ],
    killer: { workload: 'devices', seeds: [1, 30] },
  },
];
