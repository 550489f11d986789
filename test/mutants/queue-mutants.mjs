/** Bugs planted in the queue engine. The table has the form of store-mutants.mjs. */
const model = { files: ['test/queue/shard.test.ts'], test: 'random commands', env: { QUEUE_SEEDS: '5' } };
const simulation = { workload: 'queues', seeds: [1, 8] };

export const queueMutants = [
  {
    name: 'queue-move-repeated',
    says: 'a dead letter that is sent again is stored again',
    file: 'src/queue/shard/letter-outbox.ts',
    changes: [['if (number < known.floor || known.numbers.has(number)) return false;', '']],
    killer: model,
  },
  {
    name: 'queue-pin-ignored',
    says: 'the end of a session releases what a prepared transaction acknowledges',
    file: 'src/queue/shard/shard-state.ts',
    changes: [['if (hold.session !== session || hold.isPinned) continue;', 'if (hold.session !== session) continue;']],
    killer: model,
  },
  {
    name: 'queue-lost-node-uses-attempts',
    says: "a lost node's deliveries to remote clients count as failed",
    file: 'src/queue/shard/shard-state.ts',
    changes: [["? 'release' : 'interrupted'", "? 'release' : 'release'"]],
    killer: { files: ['test/queue/lost-connections.test.ts'], test: 'marked and not failed' },
  },
  {
    name: 'queue-newcomer-overtakes',
    says: 'a new consumer gets messages while a lost node still holds earlier ones',
    file: 'src/queue/shard/queue-state.ts',
    changes: [['consumer.awaited?.length', 'false']],
    killer: { files: ['test/queue/lost-connections.test.ts'], test: 'marked and not failed' },
  },
  {
    name: 'queue-interruption-overflows',
    says: "a full queue drops its head when a lost node's messages return",
    file: 'src/queue/shard/queue-state.ts',
    changes: [['this.#exceeds(-excess.count, -excess.bodySize)', 'this.#exceeds(0, 0)']],
    killer: { files: ['test/queue/lost-connections.test.ts'], test: 'a takeover drops nothing' },
  },
  {
    name: 'queue-snapshot-without-ids',
    says: 'a snapshot omits the ids for deduplication',
    file: 'src/queue/shard/shard-snapshot.ts',
    changes: [["yield* parts('id', ids);", '']],
    killer: model,
  },
  {
    name: 'queue-return-unchecked',
    says: 'a filter is not shown a message that another consumer has given back',
    file: 'src/queue/shard/queue-state.ts',
    changes: [['for (const selection of this.selections) remember(selection, message, false);', '']],
    killer: model,
  },
  {
    name: 'queue-append-repeated',
    says: 'a round of dead letters that is sent again is appended again',
    file: 'src/queue/duties/dead-letters.ts',
    changes: [['builder.finish({ producerId, producerEpoch, baseSequence: 0 })', 'builder.finish()']],
    killer: { files: ['test/queue/engine.test.ts'], test: 'into a partition' },
  },
  {
    name: 'queue-round-fenced',
    says: 'a producer id begins a round while its last one is open',
    file: 'src/queue/duties/dead-letters.ts',
    changes: [
      [
        'if (round === null) throw',
        'if (producer) this.#producers.push({ ...producer, producerEpoch: producer.producerEpoch + 1 });\nif (round === null) throw',
      ],
      ['if (producer !== undefined && producer.producerEpoch < MAX_EPOCH) {', 'if (false) {'],
    ],
    killer: { files: ['test/queue/engine.test.ts'], test: 'not fenced' },
  },
  {
    name: 'queue-held-body-trimmed',
    says: 'the log is trimmed beyond an unacknowledged message',
    file: 'src/queue/shard/log-space.ts',
    changes: [['for (const { message } of state.holds.values()) first = Math.min(first, lowestOffset(message));', '']],
    killer: simulation,
  },
  {
    name: 'queue-lease-not-awaited',
    says: 'a change of the topology resolves before the other nodes have it',
    file: 'src/queue/topology/topology-leases.ts',
    changes: [['version !== undefined && behind.length === 0', 'version !== undefined']],
    killer: simulation,
  },
  {
    name: 'queue-participant-aborts',
    says: 'a transaction is committed in the shard that decides, and aborted in the others',
    file: 'src/queue/sessions/transactions.ts',
    changes: [["['finish', id, isCommitted]", "['finish', id, false]"]],
    killer: simulation,
  },
  {
    name: 'queue-session-not-renewed',
    says: 'a node that returns sends new messages into sessions that have ended',
    file: 'src/queue/sessions/renewals.ts',
    changes: [['lastSession?.renew();', '{}']],
    killer: { files: ['test/queue/stalls.test.ts'], test: 'loses no call' },
  },
  {
    name: 'queue-departure-not-awaited',
    says: 'a node counts as having released its departed clients as soon as it is heard again',
    file: 'src/queue/sessions/lost-connections.ts',
    changes: [[' || this.#departures.isAwaited(row.node)', '']],
    killer: { files: ['test/queue/stalls.test.ts'], test: 'departed client' },
  },
];
