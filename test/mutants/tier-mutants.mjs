/** Bugs planted in tiered storage, above all in the rule for deleting local segments. The table has the form of store-mutants.mjs. */
const uploads = (test) => ({ files: ['test/tier/uploads.test.ts'], test });
const reads = (test) => ({ files: ['test/tier/reads.test.ts'], test });
const recovery = (test) => ({ files: ['test/tier/unclean-recovery.test.ts'], test });
const pause = (test) => ({ files: ['test/tier/retention-pause.test.ts'], test });
const difficultS3 = (test) => ({ files: ['test/objects/difficult-s3.test.ts'], test });
const collection = { files: ['test/tier/collection.test.ts'] };
const simulation = { seeds: [1, 20], workload: 'tier' };
/** Runs that are long enough for every accident of the store, without faults of the nodes. */
const accidents = { seeds: [1, 4], workload: 'tier', flags: ['--seconds', '70', '--fault-every', '0'] };
const LEADER = 'src/cluster/tier/tier-leader.ts';
const AUDIT = 'src/cluster/tier/object-audit.ts';
const STORE = 'src/cluster/tier/cluster-store.ts';
const COLLECTION = 'src/tier/collection.ts';

export const tierMutants = [
  {
    name: 'tier-deletes-unuploaded',
    says: 'local retention deletes segments that are committed, but not uploaded',
    file: LEADER,
    changes: [
      ['highWatermark: endOf(this.#term.remote) }', 'highWatermark: log.highWatermark }'],
      ['Math.min(point, segments.at(-1)!.end)', 'point'],
    ],
    killer: uploads('keeps on disk'),
  },
  {
    name: 'tier-ignores-local-retention',
    says: 'every uploaded segment leaves the disks at once',
    file: LEADER,
    changes: [['retentionBytes: localRetentionBytes }', 'retentionBytes: 0 * localRetentionBytes }']],
    killer: uploads('keeps on disk'),
  },
  {
    name: 'tier-records-failed-put',
    says: 'an upload is recorded although the store has refused it',
    file: LEADER,
    changes: [
      ['await store.put(keyOf(log, object), bytes);', 'await store.put(keyOf(log, object), bytes).catch(() => {});'],
      ['await this.#see([fingerprintOf(log, object)]);', ''],
    ],
    killer: uploads('while the store is down'),
  },
  {
    name: 'tier-record-not-replayed',
    says: 'a crash keeps the deletion of local segments, and loses the record of their upload',
    file: 'src/journal/replay.ts',
    changes: [['this.remote = record.payload.toString() || undefined;', '']],
    killer: simulation,
  },
  {
    name: 'tier-local-retention-first',
    says: 'retention judges the whole log by its local part',
    file: 'src/cluster/replica/replica-deletion.ts',
    changes: [['if ((this.remote?.start ?? start) < start) return start;', '']],
    killer: uploads('in log order'),
  },
  {
    name: 'tier-uploads-open-transactions',
    says: 'records leave the disks while their transaction is open',
    file: LEADER,
    changes: [['if (segment.end > lastStableOffset) break;', 'if (segment.end > lastStableOffset + 1000) break;']],
    killer: reads('only once it is decided'),
  },
  {
    name: 'tier-collects-later-terms',
    says: "a deposed leader takes its successor's objects for orphans",
    file: COLLECTION,
    changes: [['name.term > term ||', 'term < 0 ||']],
    killer: collection,
  },
  {
    name: 'tier-collects-without-a-replica',
    says: "objects are deleted while a replica's log still names them",
    file: AUDIT,
    changes: [["!replica.haveAllReached(logEnd, 'durable')", 'logEnd < 0']],
    killer: recovery('a survivor'),
  },
  {
    name: 'tier-forgets-producers',
    says: 'a new replica knows only the producers of the local part',
    file: 'src/cluster/replica/replica-deletion.ts',
    changes: [['log.producerState.seedHeaders(offset)', 'log.producerState.seedHeaders(offset).slice(0, 0)']],
    killer: uploads('copy only the local part'),
  },
  {
    name: 'tier-crc-unchecked',
    says: 'blocks are served without a check of their CRC',
    file: 'src/tier/object-cache.ts',
    changes: [['crc32c(bytes, 0, length) === crc', 'crc32c(bytes, 0, length) + crc >= 0']],
    killer: reads('corrupted or missing'),
  },
  {
    name: 'tier-deletes-before-durable',
    says: 'objects are deleted once the replicas have written the new start, without a sync',
    file: AUDIT,
    changes: [["haveAllReached(logEnd, 'durable')", "haveAllReached(logEnd, 'written')"]],
    killer: recovery('has not synced'),
  },
  {
    name: 'tier-collects-before-since',
    says: 'the objects of a remote log that an unclean recovery has lost are collected',
    file: COLLECTION,
    changes: [[' || name.term < since', '']],
    killer: collection,
  },
  {
    name: 'tier-upload-undoes-deletion',
    says: 'the record of an upload restores the start from before the upload',
    file: LEADER,
    changes: [['withStart({ ...latest!, objects }, latest!)', 'withStart({ ...remote, objects }, remote)']],
    killer: uploads('does not undo'),
  },
  {
    name: 'tier-uploads-unsound-log',
    says: 'a log that may be corrupted is uploaded',
    file: LEADER,
    changes: [[" || log.health !== 'sound')", ')']],
    killer: uploads('may be corrupted'),
  },
  {
    name: 'tier-believes-put',
    says: "an upload is recorded on the store's reply alone",
    file: LEADER,
    changes: [['      await this.#see([fingerprintOf(log, object)]);\n', '']],
    killer: accidents,
  },
  {
    name: 'tier-deletes-local-unseen',
    says: 'local copies are deleted without a look at their objects',
    file: LEADER,
    changes: [['await this.#see(objects.map((object) => fingerprintOf(log, object)))', '[]']],
    killer: accidents,
  },
  {
    name: 'tier-asks-no-replica',
    says: 'only the leader looks for an object',
    file: LEADER,
    changes: [['(nodes.length === 1) return [host', '(nodes.length >= 1) return [host']],
    killer: accidents,
  },
  {
    name: 'tier-ignores-marker',
    says: "any store counts as the cluster's own",
    file: STORE,
    changes: [['this.isOwn = await this.#has(marker);', 'this.isOwn = true;']],
    killer: accidents,
  },
  {
    name: 'tier-never-uploads-again',
    says: 'a missing object is not replaced',
    file: AUDIT,
    changes: [['if (first === undefined) return lost;', 'return lost;']],
    killer: accidents,
  },
  {
    name: 'tier-no-grace',
    says: 'orphans are deleted at once',
    file: AUDIT,
    changes: [['now - modifiedMs >= ORPHAN_GRACE_MS', 'true']],
    killer: accidents,
  },
  {
    name: 'tier-copy-collects',
    says: 'a copy of the cluster deletes the objects that its retention has passed',
    file: AUDIT,
    changes: [['if (!(await host.clusterStore.mayDelete())) return;', '']],
    killer: simulation,
  },
  {
    name: 'tier-copy-deletes-topic',
    says: 'a copy of the cluster deletes the objects of a topic that it has deleted',
    file: 'src/cluster/tier/tiering.ts',
    changes: [['if (!(await this.clusterStore.mayDelete())) return LOOK_MS;', '']],
    killer: simulation,
  },
  {
    name: 'tier-claim-unanswered',
    says: 'the original does not answer the claim of a copy',
    file: STORE,
    changes: [['this.#claim.renewAt = listedAt;', ';']],
    killer: simulation,
  },
  {
    name: 'tier-awaits-no-answer',
    says: 'a node deletes objects before a running original could answer its claim',
    file: STORE,
    changes: [['listedAt - this.#aloneSince >= ANSWER_MS', 'rivals.length === 0']],
    killer: simulation,
  },
  {
    name: 'tier-ignores-foreign-objects',
    says: 'collection goes on beside objects of another history',
    file: COLLECTION,
    changes: [['found.foreign.push(object)', 'continue']],
    killer: { files: ['test/tier/accidents.test.ts'], test: 'later uploads without' },
  },
  {
    name: 'tier-no-start-note',
    says: 'a survivor that was moved away cannot tell deleted objects from lost ones',
    file: AUDIT,
    changes: [['if (start > 0) await', 'if (start < 0) await']],
    killer: recovery('moved off'),
  },
  {
    name: 'prune-by-cluster-id',
    says: 'any newer backup with the same cluster id replaces a backup',
    file: 'src/backup/succession.ts',
    changes: [['isSameCluster(later, earlier) &&', 'later.clusterId === earlier.clusterId &&']],
    killer: { files: ['test/backup/stored.test.ts'], test: 'lost cluster' },
  },
  {
    name: 'any-404-is-missing',
    says: "a proxy's 404 makes a manifest count as missing, so pruning deletes its chunks",
    file: 'src/objects/s3-store.ts',
    changes: [["(error as Error).name === 'NoSuchKey') return undefined", 'statusOf(error) === 404) return undefined']],
    killer: difficultS3('404 of its own'),
  },
  {
    name: 'archived-chunks-count',
    says: 'a backup with archived chunks counts as whole, so pruning deletes a readable one for it',
    file: 'src/backup/stored-backups.ts',
    changes: [[' && object.isArchived !== true', '']],
    killer: difficultS3('does not replace one that can be read'),
  },
  {
    name: 'restore-takes-any-newest',
    says: 'a restore takes the newest backup, although it is of a node that came back empty',
    file: 'src/backup/backup-choice.ts',
    changes: [['rivals.length === 0', 'rivals.length >= 0']],
    killer: { files: ['test/backup/stored.test.ts'], test: 'come back empty' },
  },
  {
    name: 'no-pause-on-disk',
    says: 'retention deletes restored records from the disks at once',
    file: 'src/cluster/replica/replica.ts',
    changes: [['this.policy.retentionMs(this.log)', 'this.log.options.retentionMs']],
    killer: pause('records on disk'),
  },
  {
    name: 'no-pause-in-store',
    says: 'retention deletes restored records from the object store at once',
    file: LEADER,
    changes: [['this.#replica.policy.retentionMs(log)', 'log.options.retentionMs']],
    killer: pause('records in the object store'),
  },
  {
    name: 'retention-during-import',
    says: 'retention deletes by age while a topic is being restored',
    file: 'src/cluster/retention-pause.ts',
    changes: [['if (properties[RESTORING] !== undefined) return -1;', '']],
    killer: pause('unfinished import'),
  },
  {
    name: 'pause-below-its-level',
    says: 'expiring topics are restored into a cluster whose nodes may not know the pause',
    file: 'src/backup/restore-topics.ts',
    changes: [['requirePause(description, expiring);', 'requirePause(description, expiring.slice(0, 0));']],
    killer: { files: ['test/backup/restored-retention.test.ts'], test: 'older node' },
  },
  {
    name: 'disputed-retention-deletes-objects',
    says: 'a retention that other nodes dispute deletes objects',
    file: 'src/cluster/tier/tier-leader.ts',
    changes: [
      ['    if (!this.#replica.host.mayCleanUp(this.#replica)) return;\n    const localOnly', '    const localOnly'],
    ],
    killer: { files: ['test/tier/test-clock.test.ts'], test: 'disputed' },
  },
];
