/**
 * Bugs planted in replication, one at a time, which the simulation of whole clusters must find (scripts/mutants.mjs runs
 * them). The table has the form of store-mutants.mjs.
 */
const simulation = { seeds: [1, 60] };

const numbered = { files: ['test/client/idempotence.test.ts'], env: { IDEMPOTENCE_RUNS: '5000' } };
const machines = { files: ['test/machine/replicas.test.ts'] };

export const clusterMutants = [
  {
    name: 'leader-alone',
    says: 'one node is a majority',
    file: 'src/raft/quorum.ts',
    changes: [['return Math.floor(voters / 2) + 1;', 'return Math.min(voters, 1);']],
    killer: simulation,
  },
  {
    name: 'two-votes-in-one-term',
    says: 'a voter that hears no leader votes again in a term in which it has voted',
    file: 'src/raft/voter.ts',
    changes: [['if (this.#outbox.vote === 0) return !hasLeader;', 'if (!hasLeader) return true;']],
    killer: simulation,
  },
  {
    name: 'hard-state-not-awaited',
    says: 'messages leave before the term and vote they stand for are on disk',
    file: 'src/raft/outbox.ts',
    changes: [
      [
        "if (this.settled) {\n      invariant(this.#held.length === 0, () => 'a message would overtake others that wait for a durable hard state');",
        'if (this.#held.length === 0) {',
      ],
    ],
    killer: simulation,
  },
  {
    name: 'old-epoch-committed',
    says: 'a leader commits batches of older epochs by counting replicas',
    file: 'src/raft/replication.ts',
    changes: [['return log.epochAt(end - 1) === term ? end : highWatermark;', 'return end;']],
    killer: simulation,
  },
  {
    name: 'written-counts',
    says: 'under flush sync a replica counts by what is in its page cache',
    file: 'src/cluster/raft-ground.ts',
    changes: [["countBy: log.options.flush === 'sync' ? 'durable' : 'written',", "countBy: 'written',"]],
    killer: simulation,
  },
  {
    name: 'unverified-acknowledged',
    says: 'a follower acknowledges what may be another history',
    file: 'src/raft/following.ts',
    changes: [
      ['return Math.min(this.#cursors.counted, this.verified);', 'return this.#cursors.counted;'],
      ['durable: Math.min(durable, this.verified),', 'durable,'],
    ],
    killer: simulation,
  },
  {
    name: 'acks-all-by-the-leader',
    says: 'acks all is answered when the leader has it on disk',
    file: 'src/cluster/waiting-produces.ts',
    changes: [['(acks === 1 ? this.#forLeader : this.#forAll).push', 'this.#forLeader.push']],
    killer: simulation,
  },
  {
    name: 'duplicate-answered-at-once',
    says: 'a batch that was sent again is answered before its original is committed',
    file: 'src/cluster/waiting-produces.ts',
    changes: [['(duplicate && end <= (acks === 1 ? this.#storedEnd : highWatermark))', 'duplicate']],
    killer: simulation,
  },
  {
    name: 'dedupe-lost-on-failover',
    says: 'followers do not keep the state of producers in even epochs, so the next leader lacks it',
    file: 'src/log/log-appender.ts',
    changes: [
      [
        'if (hasProducerAt(bytes, pos)) this.#producers.apply(bytes, pos);',
        'if (hasProducerAt(bytes, pos) && epochAt(bytes, pos) % 2 === 1) this.#producers.apply(bytes, pos);',
      ],
    ],
    killer: simulation,
  },
  {
    name: 'uncommitted-read',
    says: 'consumers are given what lies above the high watermark',
    file: 'src/cluster/client-session.ts',
    changes: [['log.viewsFrom(offset, maxBytes);', "log.viewsFrom(offset, maxBytes, 'end');"]],
    killer: simulation,
  },
  // What only whole nodes can show: their disks, restarts and operators.
  {
    name: 'forgetful-flag-ignored',
    says: 'a replica that forgot what it acknowledged goes on as if nothing had happened',
    file: 'src/cluster/raft-ground.ts',
    changes: [['hardState: log.hardState,', 'hardState: { term: log.hardState.term, vote: log.hardState.vote },']],
    killer: simulation,
  },
  {
    name: 'power-cut-not-noticed',
    says: 'after a power cut under a relaxed flush mode recovery takes the log for whole',
    file: 'src/log/log-recovery.ts',
    changes: [['const lost = lostMemory || ', 'const lost = ']],
    killer: simulation,
  },
  {
    name: 'memberships-lost-at-restart',
    says: 'a node that was started anew takes the founders for the voters, whatever its log says',
    file: 'src/cluster/raft-ground.ts',
    changes: [
      [
        'return [{ offset: -1, configuration: founding }, ...logged];',
        'return [{ offset: -1, configuration: founding }, ...logged.slice(0, 0)];',
      ],
    ],
    killer: simulation,
  },
  {
    name: 'deleted-because-unknown',
    says: 'a node deletes what it holds of a topic that its state does not name, instead of one that was deleted',
    file: 'src/cluster/node-topics.ts',
    changes: [
      [
        'if (state.isDeleted(log.topicId)) deleted.push(log);',
        "if (state.topicOf(log.topicId) === undefined && log.topic !== '__controller') {\n        deleted.push(log);\n      }",
      ],
    ],
    killer: simulation,
  },
  {
    name: 'founders-of-ones-own',
    says: 'a node that opens a partition takes itself for its only founder',
    file: 'src/cluster/node-topics.ts',
    changes: [['founders: this.#foundersOf(topic, partition),', 'founders: [this.#parts.self],']],
    killer: simulation,
  },
  {
    name: 'emptied-while-it-leads',
    says: 'a replica gives up its log though it has heard of a later term than the controller, or leads',
    file: 'src/cluster/left-replica.ts',
    changes: [[' || replica.isLeader || replica.term > term) return false;', ') return false;']],
    killer: { files: ['test/cluster/left-replica.test.ts'] },
  },
  {
    name: 'topics-known-by-name',
    says: 'a topic that is made anew under an old name is the old one again',
    file: 'src/controller/controller-state.ts',
    changes: [
      [
        'const { name, topicId, partitions, settings, nodes } = command;',
        'const { name, partitions, settings, nodes } = command;\n    const topicId = [...this.#deleted].find(([, old]) => old === name)?.[0] ?? command.topicId;\n    this.#deleted.delete(topicId);',
      ],
    ],
    killer: simulation,
  },
  {
    name: 'deleted-topics-forgotten',
    says: 'a snapshot of the controller leaves out which topics were deleted',
    file: 'src/controller/controller-state.ts',
    changes: [['deleted: [...this.#deleted],', 'deleted: [],']],
    killer: { files: ['test/controller/controller-state.test.ts'] },
  },
  {
    name: 'retention-by-every-replica',
    says: 'followers delete old segments by themselves, not where the leader says',
    file: 'src/cluster/replica.ts',
    changes: [
      [
        'this.#deletion.apply(to);',
        'this.#deletion.apply(to);\n    if (log.retentionPoint() > log.start) void log.deleteBefore(Math.min(log.retentionPoint(), log.highWatermark));',
      ],
    ],
    killer: simulation,
  },
  {
    name: 'stranger-counts',
    says: 'a node whose disk was replaced is taken for the one it was',
    file: 'src/raft/membership.ts',
    changes: [['return a.id === b.id && a.directory === b.directory;', 'return a.id === b.id;']],
    killer: simulation,
  },
  {
    name: 'quiet-before-it-has-everything',
    says: 'a leader rests when everything was sent, not when it has arrived',
    file: 'src/raft/progress.ts',
    changes: [['this.next === end && this.match === end && isTold && !this.forgetful', 'this.next === end']],
    killer: { files: ['test/raft/scenarios.test.ts'], test: 'quiet groups need no ticks' },
  },
  {
    name: 'refusal-kept-to-itself',
    says: "a follower that left does not tell its leader, whose heartbeat goes on speaking for the group's old term",
    file: 'src/cluster/heartbeat-roll.ts',
    changes: [['    this.#refused.push([replica.log.topicId, replica.log.partition, term]);\n', '']],
    killer: { files: ['test/cluster/heartbeat-roll.test.ts'], test: 'says so once' },
  },
  {
    name: 'refused-and-spoken-for-again',
    says: 'a leader whose heartbeat was refused for a group does not look for the reason',
    file: 'src/cluster/group-clock.ts',
    changes: [
      [
        'for (const replica of refused) replica.peerUnreachable(id);',
        'for (const replica of refused) this.wake(replica);',
      ],
    ],
    killer: { files: ['test/cluster/group-clock.test.ts'], test: 'heartbeat is refused' },
  },
  {
    name: 'left-groups-sleep-on',
    says: 'followers whose leader gave the group up wait for ever to hear from it',
    file: 'src/cluster/group-clock.ts',
    changes: [['      this.wake(replica);\n      replica.leaderHeard(0);', '      replica.leaderHeard(0);']],
    killer: { files: ['test/cluster/group-clock.test.ts'], test: 'gave the group up' },
  },
  {
    name: 'conflict-search-ends-at-the-log-start',
    says: 'a leader does not look for common ground below what readers see',
    file: 'src/cluster/raft-ground.ts',
    changes: [['found.epoch < 0', 'found.epoch < -1']],
    killer: { files: ['test/issues/follower-of-an-epoch-that-is-deleted.test.ts'] },
  },
  {
    name: 'other-history-kept',
    says: 'after an unclean recovery a replica that knew more keeps its log, although an operator has allowed it to give that up',
    file: 'src/cluster/replica.ts',
    changes: [["if (isLeaderAlone || this.host.uncleanRecovery === 'longest-log') {", 'if (isLeaderAlone) {']],
    killer: { files: ['test/issues/unclean-recovery-below-a-high-watermark.test.ts'] },
  },
  {
    name: 'other-history-stops-the-node',
    says: 'a replica that an unclean recovery left out takes all others of its node with it',
    file: 'src/cluster/replica.ts',
    changes: [
      [
        'if (error instanceof OtherHistoryError) this.#onOtherHistory(error);',
        'if (error === undefined) this.#onOtherHistory(error);',
      ],
    ],
    killer: { files: ['test/issues/unclean-recovery-below-a-high-watermark.test.ts'], test: 'left out of it' },
  },
  {
    name: 'producer-known-too-soon',
    says: 'a producer has five batches on their way to a log that may not know it yet',
    file: 'src/client/batch-numbers.ts',
    changes: [['? REMEMBERED_BATCHES : 1', '? REMEMBERED_BATCHES : REMEMBERED_BATCHES']],
    killer: numbered,
  },
  {
    name: 'window-of-unanswered',
    says: 'five unanswered batches may be further apart than the log remembers',
    file: 'src/client/partition-queue.ts',
    changes: [['next - oldest.ordinal >= this.#numbers.window', 'this.#sent.length >= this.#numbers.window']],
    killer: numbered,
  },
  {
    name: 'renumbered-on-its-way',
    says: 'a batch whose first request may still arrive gets a new number',
    file: 'src/client/partition-queue.ts',
    changes: [['this.#failLanded(refusal);', 'void refusal;']],
    killer: numbered,
  },
  {
    name: 'refused-part-overtaken',
    says: 'while a refused part waits for a new leader, later records of its partition pass it',
    file: 'src/client/accumulator.ts',
    changes: [['if (queue.paused || queue.isFull) continue;', 'if (queue.isFull) continue;']],
    killer: { files: ['test/client/accumulator.test.ts'] },
  },
  {
    name: 'in-flight-without-a-limit',
    says: 'a producer sends on and on to a node that does not answer',
    file: 'src/client/accumulator.ts',
    changes: [['candidates.length > 0 && lane.inFlight < this.#options.maxInFlight', 'candidates.length > 0']],
    killer: { files: ['test/client/accumulator.test.ts'], test: 'maxInFlight' },
  },
  {
    name: 'truncation-passed-over',
    says: 'a consumer goes on where records that it was given have been replaced by others',
    file: 'src/client/partition-reader.ts',
    changes: [['if (epoch === UNKNOWN || next === undefined', 'if (epoch !== undefined || next === undefined']],
    killer: { files: ['test/client/consumer.test.ts'], test: 'LOG_TRUNCATED' },
  },
  {
    name: 'keys-placed-by-their-sign',
    says: 'the hash of a key is negated where Kafka clears its sign, and half of the keys go elsewhere',
    file: 'src/client/partitioner.ts',
    changes: [['(hash & 0x7fffffff) % partitions', 'Math.abs(hash) % partitions']],
    killer: { files: ['test/client/partitioner.test.ts'] },
  },
  {
    name: 'snapshot-without-time',
    says: 'a state machine that begins with a snapshot does not know what time it was',
    file: 'src/machine/machine-state.ts',
    changes: [['      this.#time = time;\n', '']],
    killer: machines,
  },
  {
    name: 'trimmed-too-far',
    says: 'the log start moves one offset beyond what the snapshot holds',
    file: 'src/machine/running-machine.ts',
    changes: [['const logStart = this.#state.releaseTo();', 'const logStart = this.#state.releaseTo() + 1;']],
    killer: machines,
  },
  {
    name: 'seal-not-checked',
    says: 'a frame between nodes is taken as it comes, whatever its checksum',
    file: 'src/rpc/frame.ts',
    changes: [['=== from.readUInt32BE(at)) return;', '!== undefined) return;']],
    killer: { files: ['test/rpc/frame.test.ts'] },
  },
  {
    name: 'any-certificate-is-a-node',
    says: 'who has some certificate of the authority may speak as any node',
    file: 'src/rpc/listener.ts',
    changes: [['checkNodeCertificate(certificate, handshake.nodeId, clusterId);', '']],
    killer: { files: ['test/security/tls.test.ts'] },
  },
  {
    name: 'any-certificate-is-a-server',
    says: 'a client takes whoever has a certificate for the node that it says to be',
    file: 'src/rpc/dial.ts',
    changes: [['if (certificate !== undefined) checkNodeCertificate(certificate, peer.nodeId, peer.clusterId);', '']],
    killer: { files: ['test/security/tls.test.ts'] },
  },
  {
    name: 'old-answers-stand',
    says: 'what a client was allowed once it may do for ever',
    file: 'src/cluster/session-access.ts',
    changes: [['if (authorizer !== this.#asked || this.#answers.size', 'if (this.#answers.size']],
    killer: { files: ['test/security/access.test.ts'] },
  },
  {
    name: 'machine-applies-rot',
    says: 'a state machine does not look whether the batches that it applies read back right',
    file: 'src/machine/committed-records.ts',
    changes: [['  checkBatches(log, offset, views);\n', '']],
    killer: { files: ['test/cluster/machine.test.ts'] },
  },
];
