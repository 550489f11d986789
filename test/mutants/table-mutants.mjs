/** Bugs planted in the table (scripts/mutants.mjs runs them). The table has the form of store-mutants.mjs. */
const killer = { workload: 'table', seeds: [1, 30] };
const MACHINE = 'src/table-leader/table-machine.ts';
const STATE = 'src/table-state/table-state.ts';
const PURGER = 'src/table-leader/purger.ts';
const purging = (test) => ({ files: ['test/table/purge/cluster.test.ts'], test });
const QUEUE = 'src/table/call-queue.ts';

export const tableMutants = [
  {
    name: 'table-reads-without-quorum',
    says: 'a leader answers a read without confirming that it still leads',
    file: MACHINE,
    changes: [
      [
        'await running.query(() => (isOverdue() ? undefined : this.run(request)))',
        'running.isLeading && !isOverdue() ? this.run(request) : undefined',
      ],
    ],
    killer,
  },
  {
    name: 'table-leaves-a-write-in-flight',
    says: 'a handle drops the session of a write that it has given up, without ending it',
    file: QUEUE,
    changes: [['isInDoubt) await this.#endSession();', 'isInDoubt) this.#session = undefined;']],
    killer,
  },
  {
    name: 'table-repeats-after-expiry',
    says: 'a write whose session has expired is sent again, although it may have been applied',
    file: QUEUE,
    changes: [['if (session!.isInDoubt)', 'if (false)']],
    killer,
  },
  {
    name: 'table-copy-undoes-a-write',
    says: 'the copy of an old value replaces a newer one of the same length',
    file: STATE,
    changes: [['row?.revision !== revision) return;', 'row?.value[2] !== bytes.length) return;']],
    killer: { files: ['test/table/model.test.ts'], test: 'gets the answers of a map' },
  },
  {
    name: 'table-copy-drops-expiry',
    says: 'a key no longer expires once its value was copied',
    file: STATE,
    changes: [['{ ...row, value }', '{ ...row, value, expiresAt: 0 }']],
    killer,
  },
  {
    name: 'table-trims-its-history',
    says: 'the log is trimmed past values that a watch may still ask for',
    file: STATE,
    changes: [['this.history.firstOffset, ', '']],
    killer,
  },
  {
    name: 'table-trims-an-answer',
    says: 'the log is trimmed past values that a repeated request must return',
    file: STATE,
    changes: [['first = Math.min(first, offset);', ';']],
    killer,
  },
  {
    name: 'table-restores-no-floor',
    says: 'a restored replica forgets where its history begins, so a watch skips changes',
    file: STATE,
    changes: [['this.history.floor = floor;', '']],
    killer,
  },
  {
    name: 'table-watch-skips-old-changes',
    says: 'a watch that has fallen behind the history continues silently',
    file: 'src/table-leader/watch-groups.ts',
    changes: [
      [
        'const [after, steps] = cursor;',
        'if (cursor[0] < history.floor) cursor = [history.floor, 0];\nconst [after, steps] = cursor;',
      ],
    ],
    killer,
  },
  {
    name: 'table-pin-sees-writes',
    says: 'a page that a pin shares is changed in place',
    file: 'src/table-state/key-index.ts',
    changes: [['this.#generation++;', '']],
    killer,
  },
  {
    name: 'table-trims-a-pin',
    says: 'the log is trimmed past values that a pin refers to',
    file: MACHINE,
    changes: [['?? Infinity, this.pins.firstOffset)', '?? Infinity)']],
    killer,
  },
  {
    name: 'table-lost-pin-reads-on',
    says: 'a read whose pin is lost continues at the present revision',
    file: MACHINE,
    changes: [['this.pins.read(pin, revision);', 'this.pins.read(pin, revision) ?? this.index;']],
    killer,
  },
  {
    name: 'table-keeps-an-abandoned-batch',
    says: 'a staged batch outlives its session',
    file: STATE,
    changes: [['this.staged.drop(id);', '']],
    killer,
  },
  {
    name: 'table-restores-no-staged-batch',
    says: 'a restored replica forgets the batches that were staged',
    file: STATE,
    changes: [['this.staged.restore(part);', 'continue;']],
    killer,
  },
  {
    name: 'table-shows-half-a-batch',
    says: 'a read runs between the slices of a large batch',
    file: 'src/machine/running-machine.ts',
    changes: [['this.#isWhole && !this.#state.isApplying', 'this.#isWhole']],
    killer: { files: ['test/table/large-batches.test.ts'], test: 'between the slices' },
  },
  {
    name: 'table-fails-on-one-bad-copy',
    says: 'a value that is corrupted on the leader fails its reads, although other replicas have it',
    file: MACHINE,
    changes: [['(this.#host.readFailure?.(cause) ?? cause).code', 'cause.code']],
    killer: { files: ['test/table/accidents.test.ts'], test: 'corrupted on the leader' },
  },
  {
    name: 'table-stream-forgets-its-number',
    says: 'deleting all records of a stream leaves no mark, so its numbers start over',
    file: STATE,
    changes: [['if (plan.mark !== undefined)', 'if (plan.mark === "")']],
    killer: { files: ['test/table/streams/streams.test.ts'], test: 'numbering goes on' },
  },
  {
    name: 'table-salvage-mixes-streams',
    says: 'salvage puts the records of a recreated stream among those of its predecessor',
    file: 'src/table/transfer/lossy-replay.ts',
    changes: [[' && this.#keepNewerStream(bytes, revision)', '']],
    killer: { files: ['test/table/transfer/salvage.test.ts'], test: 'do not mix' },
  },
  {
    name: 'table-salvage-keeps-stream-ids',
    says: 'a salvaged stream gives lost numbers again under its old id, so a reader skips the new records',
    file: 'src/table/transfer/salvage.ts',
    changes: [['rest.hasLostKeys ? withShiftedId', 'rest.hasLostKeys && idShift === 0 ? withShiftedId']],
    killer: { files: ['test/table/transfer/salvage.test.ts'], test: 'has another id' },
  },
  {
    name: 'table-purge-keeps-the-history',
    says: 'a purge leaves the history, so the snapshot of its copy has a deleted key',
    file: PURGER,
    changes: [['await this.#forget(run, await running.inspect(() => running.next));', '']],
    killer: { workload: 'purges', seeds: [1, 30] },
  },
  {
    name: 'table-purge-ignores-a-snapshot',
    says: 'a purge does not wait for a snapshot that began before the deletion',
    file: PURGER,
    changes: [['await reclaimer.settled();', '']],
    killer: purging('is waited for'),
  },
  {
    name: 'table-purge-keeps-an-answer',
    says: 'a purge leaves a session whose last answer has a deleted key',
    file: PURGER,
    changes: [['key !== null || value !== null', 'key === undefined || value !== null']],
    killer: purging('last answer'),
  },
  {
    name: 'table-purge-skips-a-node',
    says: 'a purge counts a node that is down as erased',
    file: PURGER,
    changes: [["reply.state === 'done'", "reply.state === 'done' || reply.state === 'failed'"]],
    killer: purging('stops during the copy'),
  },
  {
    name: 'table-purge-unlinks-live-records',
    says: 'a purge deletes a link that still has some of its records',
    file: 'src/table-state/order-keys.ts',
    changes: [['record.number > link.last - link.count', 'record.number > link.last']],
    killer: { files: ['test/table/purge/local.test.ts'], test: 'no file has' },
  },
  {
    name: 'table-logs-a-late-duplicate',
    says: 'a repeated request is appended again, with values that a purge has erased',
    file: MACHINE,
    changes: [['if (known !== undefined) return outcomesOf(known);', 'void known;']],
    killer: purging('late duplicate'),
  },
  {
    name: 'table-returns-unchecked-blocks',
    says: 'a value is returned although its block has changed since its batch was checked',
    file: 'src/table-leader/block-checksums.ts',
    changes: [['BLOCK_BYTES]) return false;', 'BLOCK_BYTES]) return true;']],
    killer: { files: ['test/table/block-checksums.test.ts'], test: 'flips later' },
  },
];
