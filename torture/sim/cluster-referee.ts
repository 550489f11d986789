/**
 * The invariant checker ("referee") of the cluster simulation. It inspects every replica after each event, and checks
 * the logs' bytes, the acknowledgements to clients, and that restarts keep durable data. Raft's rules are checked by
 * the reference model (watched-core.ts).
 *
 * A batch's identity chains its CRC with the previous batch's identity, so one comparison shows that two log prefixes
 * are equal. The referee and the history use raw offsets, which count every batch. Clients see dense offsets, which skip
 * the internal ("hidden") batches.
 */
import type { Replica } from '../../src/cluster/replica/replica.js';
import { VarveError } from '../../src/errors/errors.js';
import type { Log } from '../../src/log/log.js';
import { FRESH_MS } from '../../src/log/partition/read-check.js';
import { stampAt } from '../../src/record/control-batch.js';
import {
  baseOffsetAt,
  baseSequenceAt,
  batchSizeAt,
  crcAt,
  epochAt,
  isControlAt,
  isTransactionalAt,
  lastOffsetAt,
  maxTimestampAt,
  producerEpochAt,
  producerIdAt,
  recordCountAt,
  writeInt64,
} from '../../src/record/record-batch.js';
import { decodeMarker, type TransactionResult } from '../../src/record/transaction-marker.js';
import { hiddenThrough, indexOf, indexOfDense, type SeenBatch, toDense } from './seen-batches.js';
import { readRecords, type SimHistory } from './sim-history.js';

/** A replica's last observed state. */
interface SeenReplica {
  readonly who: string;
  log: Log | undefined;
  /** Set after a restart while corruption keeps the log from being read. */
  isHidden: boolean;
  batches: SeenBatch[];
  /** The time and first offset of each recent append. */
  appends: { readonly time: number; readonly from: number }[];
  end: number;
  durable: number;
  written: number;
  generation: number;
  highWatermark: number;
  /** The commit offset that the replica reported as leader, which may be ahead of the observed one. */
  saidCommitted: number;
  start: number;
  role: string;
  term: number;
  /** The last term that the replica led. Its vote in that term is durable. */
  ledTerm: number;
}

const sequenceOf = ({ producerId, producerEpoch, sequence }: SeenBatch): string =>
  `${producerId}:${producerEpoch}:${sequence}`;

function unseen(who: string): SeenReplica {
  return {
    who,
    log: undefined,
    isHidden: false,
    batches: [],
    appends: [],
    end: 0,
    durable: 0,
    written: 0,
    generation: 0,
    highWatermark: 0,
    saidCommitted: 0,
    start: 0,
    role: '',
    term: 0,
    ledTerm: 0,
  };
}

const READ_BYTES = 1024 * 1024;

/** The message is built lazily, because this runs after every event. */
function must(holds: boolean, what: () => string): asserts holds {
  if (!holds) throw new Error(what());
}

/** Checks the safety invariants of one partition across all nodes. */
export class PartitionReferee {
  readonly name: string;
  readonly #history: SimHistory;
  /** Deletion was requested below this raw offset. */
  #deletableTo = 0;
  /** The same deletion bound as a dense (client-visible) offset. */
  #deletableToDense = 0;
  /** Some replicas may lack the producer state below this offset. */
  #forgottenBelow = 0;
  readonly #hasRetention: boolean;
  readonly #replicas: SeenReplica[];
  readonly #chains = new Map<string, number>();
  readonly #identities = new Map<string, number>();
  readonly #leaders = new Map<number, string>();
  readonly #sequences = new Map<string, number>();
  /** The raw offset of every batch that was seen on any replica, by its dense offset and CRC. */
  readonly #rawOffsets = new Map<string, number>();
  /** Committed batches that were later lost, by identity. */
  readonly #lost = new Map<number, SeenBatch>();
  losses = 0;
  /** An unclean recovery has occurred. Even if it lost no records, the leader's producer state may be incomplete. */
  isLedByWord = false;
  #lastTerm = 0;
  /** Every batch that was ever committed, in order. */
  readonly committed: SeenBatch[] = [];
  readonly happened = {
    elections: 0,
    commits: 0,
    recoveries: 0,
    retentions: 0,
    departures: 0,
    'hidden batches': 0,
    'transaction markers': 0,
  };

  constructor(name: string, nodes: number, history: SimHistory, hasRetention: boolean) {
    this.#hasRetention = hasRetention;
    this.name = name;
    this.#history = history;
    this.#replicas = Array.from({ length: nodes }, (_, i) => unseen(`${name} on node ${i + 1}`));
  }

  get committedEnd(): number {
    return this.committed.at(-1)?.end ?? 0;
  }

  get denseEnd(): number {
    return toDense(this.committed, this.committedEnd);
  }

  /** The raw offset of a batch, committed or not, at a dense offset; undefined if it was never seen there. */
  rawOffsetOf(dense: number, crc: number): number | undefined {
    const batch = this.committed[indexOfDense(this.committed, dense)];
    return batch?.crc === crc && batch.start - batch.hiddenBelow === dense
      ? batch.start
      : this.#rawOffsets.get(`${dense}:${crc}`);
  }

  /** Corruption keeps the referee from reading this replica. */
  isHiddenOn(node: number): boolean {
    return this.#replicas[node - 1]!.isHidden;
  }

  hasOpenTransaction(producerId: number): boolean {
    const last = this.committed.findLast((batch) => batch.producerId === producerId);
    return last?.isTransactional === true && !last.isControl;
  }

  startOn(node: number): number {
    return this.#replicas[node - 1]!.start;
  }

  /** Whether a node had the range durably at the last observation. */
  hasDurably(node: number, from: number, to: number): boolean {
    const { log, start, durable } = this.#replicas[node - 1]!;
    return log !== undefined && start <= from && to <= durable;
  }

  /** A node's log offsets at the last observation. */
  cursorsOn(node: number): { readonly end: number; readonly durable: number; readonly highWatermark: number } {
    return this.#replicas[node - 1]!;
  }

  /** The first offset that the node appended so recently that its reads skip the checksum verification. */
  freshFrom(node: number): number {
    const seen = this.#replicas[node - 1]!;
    // Allow a margin, since the node's clock may run slow.
    seen.appends = seen.appends.filter(({ time }) => time > this.#history.now - 1.1 * FRESH_MS);
    return Math.min(...seen.appends.map(({ from }) => from));
  }

  /** While the node is down, a fault destroys its last file from this offset on. */
  lostTail(node: number, from: number): void {
    const seen = this.#replicas[node - 1]!;
    if (seen.log?.options.flush !== 'sync') seen.durable = Math.min(seen.durable, from);
    seen.written = Math.max(seen.durable, Math.min(seen.written, from));
  }

  /** Whether the node has committed records that are on no other disk yet. */
  knowsAlone(node: number): boolean {
    const { highWatermark } = this.#replicas[node - 1]!;
    return this.#replicas.every(({ durable }, i) => i === node - 1 || durable < highWatermark);
  }

  lostDisk(node: number): void {
    this.#replicas[node - 1] = unseen(this.#replicas[node - 1]!.who);
  }

  /** Records that the partition moved off this node, which deleted everything but its term and vote. */
  movedAway(node: number): void {
    const seen = this.#replicas[node - 1]!;
    const { who, ledTerm, role, saidCommitted } = seen;
    const isHeld = seen.batches.some(({ end }) => end === saidCommitted);
    if (role === 'leader' && isHeld) this.#committedTo(who, seen, saidCommitted, false);
    this.#replicas[node - 1] = { ...unseen(who), ledTerm };
    this.happened.departures++;
    this.#history.add({ op: 'fault', fault: 'disk-lost', nodes: [node] });
  }

  /** Records a leader's commit at once, since the leader may give up the partition before the next observation. */
  commits(node: number, end: number): void {
    this.#replicas[node - 1]!.saidCommitted = end;
  }

  /** A configuration is committed. */
  configured(offset: number, voters: readonly number[], outgoing: readonly number[]): void {
    const joint = outgoing.length === 0 ? {} : { outgoing };
    this.#history.add({ op: 'config', partition: this.name, offset, voters, ...joint });
  }

  /** An unclean recovery has lost the committed batches from `end` on. */
  lost(end: number): void {
    const lost = this.committed.splice(indexOf(this.committed, end));
    for (const batch of lost) {
      this.#sequences.delete(sequenceOf(batch));
      this.#lost.set(batch.identity, batch);
    }
    this.losses++;
    this.#history.add({ op: 'fault', fault: 'unclean-recovery', partition: this.name, offset: end });
  }

  mayDelete(offset: number): void {
    this.#deletableTo = Math.max(this.#deletableTo, offset);
    this.#deletableToDense = Math.max(this.#deletableToDense, toDense(this.committed, offset));
  }

  /**
   * Notes that a replica's log restarted after deleted records, so it lacks their producer state and may store a duplicate of one
   * (docs/reference/durability.md).
   */
  begunBehindDeleted(): void {
    this.#forgottenBelow = this.#deletableTo;
    this.#history.forgetsProducers(this.name, this.#forgottenBelow);
  }

  /**
   * Called after each event of the node's process.
   * @param wasKilled the previous process was killed, so the page cache survived
   * @param isRotten the node's files are corrupted, possibly undetected
   */
  observe(node: number, replica: Replica, wasKilled: boolean, isRotten = false): void {
    const { log, highWatermark, role, term } = replica;
    const before = this.#replicas[node - 1]!;
    // A lower high watermark without a restart means that the replica discarded its log.
    const isSame = log === before.log || before.isHidden;
    if (this.losses > 0 && isSame && log.highWatermark < before.highWatermark) {
      this.#history.add({ op: 'fault', fault: 'disk-lost', nodes: [node] });
      this.lostDisk(node);
    }
    const seen = this.#replicas[node - 1]!;
    const { end, durable, generation, start } = log;
    if (
      log === seen.log &&
      end === seen.end &&
      durable === seen.durable &&
      highWatermark === seen.highWatermark &&
      generation === seen.generation &&
      role === seen.role &&
      term === seen.term &&
      start === seen.start
    ) {
      return;
    }
    const { who } = seen;
    must(start <= highWatermark, () => `${who}: log start ${start} is above the high watermark ${highWatermark}`);
    must(highWatermark <= end, () => `${who}: high watermark ${highWatermark} is above the log end ${end}`);
    must(
      durable <= log.written && log.written <= end,
      () => `${who}: durable ${durable} ≤ ${log.written} ≤ end ${end}`,
    );
    if (start > this.#deletableTo) {
      // A deletion also removes the hidden batches that follow it.
      const isAsked = toDense(this.losses > 0 ? seen.batches : this.committed, start) <= this.#deletableToDense;
      must(isAsked || this.#hasRetention, () => `${who}: starts at ${start}; nobody asked to delete what lies below`);
      if (isAsked) this.#history.add({ op: 'delete-records', partition: this.name, offset: start, outcome: 'unknown' });
      else this.happened.retentions++;
      this.#deletableTo = start;
    }
    // Unrepaired corruption may make a reopened log unreadable; check it again later.
    const isNew = log !== seen.log;
    const wasHidden = seen.isHidden;
    seen.isHidden = isNew && !this.#canRead(who, seen, log, isRotten);
    if (seen.isHidden) return;
    const survived = wasKilled ? seen.written : seen.durable;
    // While the log was unreadable, another leader may have replaced its uncommitted batches.
    const kept = wasHidden ? Math.min(survived, seen.highWatermark) : survived;
    if (isNew) this.#recovered(node, seen, replica, kept);
    else this.#moved(node, seen, log, highWatermark);
    seen.log = log;
    seen.end = end;
    seen.durable = durable;
    seen.written = log.written;
    seen.generation = generation;
    seen.start = start;
    const { hardState } = log;
    const { ledTerm } = seen;
    const remembers =
      hardState.term > ledTerm || ledTerm === 0 || (hardState.term === ledTerm && hardState.vote === node);
    must(remembers, () => `${who}: led term ${ledTerm}, and has term ${hardState.term} and vote ${hardState.vote} now`);
    if (role === 'leader') seen.ledTerm = term;
    seen.role = role;
    seen.term = term;
    if (highWatermark > seen.highWatermark) this.#committedTo(who, seen, highWatermark, isNew);
    seen.highWatermark = highWatermark;
    // After a data loss, check only the leader: followers may still hold lost batches that are no longer tracked.
    if (this.losses > 0 && !this.leads(node)) return;
    for (const raw of [start, highWatermark, end]) {
      const [found, expected] = [log.hidden.toDense(raw), toDense(seen.batches, raw)];
      must(found === expected, () => `${who}: offset ${raw} has the dense offset ${found}, not ${expected}`);
    }
  }

  /** Records an election, and checks election safety: at most one leader per term. */
  elected(node: number, incarnation: string, term: number): void {
    this.happened.elections++;
    const who = `node ${node} (${incarnation.slice(0, 6)})`;
    const other = this.#leaders.get(term);
    must(other === undefined || other === who, () => `${this.name}: ${other} and ${who} both lead term ${term}`);
    this.#leaders.set(term, who);
    this.#lastTerm = Math.max(this.#lastTerm, term);
    this.#history.add({ op: 'leader', partition: this.name, node, epoch: term });
  }

  /** Whether the node is the leader of the latest term. */
  leads(node: number): boolean {
    const { role, term } = this.#replicas[node - 1]!;
    return role === 'leader' && term === this.#lastTerm;
  }

  /** The epoch of the batch on this node; undefined if the node lacks it. */
  epochOf(node: number, offset: number, crc: number): number | undefined {
    const { batches } = this.#replicas[node - 1]!;
    const batch = batches[indexOf(batches, offset)];
    return batch?.start === offset && batch.crc === crc ? batch.epoch : undefined;
  }

  /** A batch was acknowledged with `acks: all`, at a dense offset. */
  acknowledged(baseOffset: number, crc: number): void {
    this.#mustBeCommitted(baseOffset, (batch) => batch.crc === crc);
  }

  /** A transaction marker was acknowledged, at a dense offset. */
  ended(offset: number, producerId: number, result: TransactionResult): void {
    this.#mustBeCommitted(offset, (batch) => batch.producerId === producerId && batch.result === result);
  }

  #mustBeCommitted(offset: number, matches: (batch: SeenBatch) => boolean): void {
    const isIt = (batch: SeenBatch | undefined): boolean =>
      batch !== undefined && batch.start - batch.hiddenBelow === offset && matches(batch);
    must(
      isIt(this.committed[indexOfDense(this.committed, offset)]) || [...this.#lost.values()].some(isIt),
      () => `${this.name}: what was acknowledged at offset ${offset} was not committed there`,
    );
  }

  /**
   * A consumer was given these bytes from a dense offset on. Their base offsets are overwritten with raw ones.
   * @returns the dense offset at which the last batch ends
   */
  read(views: readonly Buffer[], offset: number): number {
    let expected = offset;
    for (const view of views) {
      for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
        const start = baseOffsetAt(view, at);
        const batch = this.committed[indexOfDense(this.committed, start)];
        const isRight =
          batch?.crc === crcAt(view, at) &&
          batch.start - batch.hiddenBelow === start &&
          batch.epoch === epochAt(view, at);
        must(isRight, () => `${this.name}: a consumer read at ${start} what was never committed there`);
        const end = batch.end - batch.hiddenBelow;
        const isNext = start === expected || (expected === offset && start <= expected && expected < end);
        must(isNext, () => `${this.name}: a consumer was given ${start} where ${expected} comes next`);
        writeInt64(view, at, batch.start);
        expected = end;
      }
    }
    return expected;
  }

  /** After healing, all replicas must be equal and fully committed. */
  checkEqual(): void {
    const [first, ...rest] = this.#replicas;
    for (const other of rest) {
      must(other.end === first!.end, () => `${this.name}: replicas end at different offsets`);
      must(other.start === first!.start, () => `${this.name}: replicas start at different offsets`);
      must(other.batches.at(-1)?.identity === first!.batches.at(-1)?.identity, () => `${this.name}: replicas differ`);
    }
    must(first!.end === this.committedEnd, () => `${this.name}: not everything is committed`);
  }

  get areEqual(): boolean {
    const { committedEnd } = this;
    const [first] = this.#replicas;
    return this.#replicas.every(({ start, end, highWatermark }) => {
      return start === first!.start && end === committedEnd && highWatermark === committedEnd;
    });
  }

  /** Adds a final read of one replica, and the contents of all, to the history. */
  record(): void {
    const { log } = this.#replicas[0]!;
    for (let from = log!.start; from < this.committedEnd; ) {
      const { views, nextOffset: next } = log!.viewsFrom(from, READ_BYTES, 'committed');
      const records = readRecords(views, from);
      this.#history.add({ op: 'poll', partition: this.name, consumer: 'final', from, next, records, final: true });
      from = next;
    }
    for (const [i, { start: logStart, highWatermark, batches }] of this.#replicas.entries()) {
      const held = batches
        .filter(({ end }) => end > logStart)
        .map(({ start, end, epoch, crc }): [number, number, number, number] => [start, end - 1, epoch, crc]);
      this.#history.add({ op: 'replica', partition: this.name, node: i + 1, logStart, highWatermark, batches: held });
    }
  }

  #moved(node: number, seen: SeenReplica, log: Log, highWatermark: number): void {
    const { who } = seen;
    must(highWatermark >= seen.highWatermark, () => `${who}: the high watermark went back from ${seen.highWatermark}`);
    must(log.start >= seen.start, () => `${who}: the log start went back from ${seen.start} to ${log.start}`);
    must(log.generation >= seen.generation, () => `${who}: the generation went back`);
    if (log.generation === seen.generation) {
      must(log.end >= seen.end, () => `${who}: the log end went back from ${seen.end} to ${log.end} in one generation`);
      must(log.durable >= seen.durable, () => `${who}: durable went back from ${seen.durable} in one generation`);
    } else {
      this.#cut(seen, log);
      const end = Math.max(log.start, seen.batches.at(-1)?.end ?? 0);
      this.#history.add({ op: 'truncate', partition: this.name, node, offset: end, highWatermark: seen.highWatermark });
      must(
        end >= seen.highWatermark,
        () => `${who}: was cut to ${end}, below its high watermark ${seen.highWatermark}`,
      );
    }
    const from = seen.batches.at(-1)?.end ?? 0;
    if (log.end <= from) return;
    seen.appends.push({ time: this.#history.now, from });
    this.#extend(who, seen, log);
  }

  /**
   * Checks a log after a restart: it has everything that it had to keep, and nothing that was never written.
   * @param kept the offset up to which it must have survived
   */
  #recovered(node: number, seen: SeenReplica, { log, highWatermark }: Replica, kept: number): void {
    const { who } = seen;
    const before = seen.batches;
    if (seen.log !== undefined) this.happened.recoveries++;
    const { start: logStart, end: logEnd } = log;
    must(logEnd >= kept, () => `${who}: recovered to ${logEnd}; it had to keep what lies below ${kept}`);
    this.#readAll(who, seen, log);
    for (const [at, batch] of before.entries()) {
      if (batch.end > kept) break;
      must(
        seen.batches[at]?.identity === batch.identity,
        () => `${who}: recovered with another batch at ${batch.start}`,
      );
    }
    // Use the hard state's term, since a truncated log may end in an older epoch. Omit it for a log that was just emptied, whose
    // term may not be durable yet.
    const epoch = seen.log === undefined ? {} : { epoch: log.hardState.term };
    this.#history.add({ op: 'open', partition: this.name, node, logStart, logEnd, highWatermark, ...epoch });
    seen.highWatermark = 0;
    seen.role = '';
    seen.term = 0;
  }

  #canRead(who: string, seen: SeenReplica, log: Log, isRotten: boolean): boolean {
    if (log.health === 'sound' && !isRotten) return true;
    try {
      const copy = { ...seen };
      this.#readAll(who, copy, log);
      // A corrupted length makes a batch end at the wrong offset.
      return copy.batches.every(({ end }, i) => end === (copy.batches[i + 1]?.start ?? log.end));
    } catch (error) {
      // In a corrupted log, tolerate any error: a corrupted checksum looks like a different batch.
      if (!isRotten && (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG')) throw error;
      return false;
    }
  }

  /** Rereads a whole log. If it is corrupted, assumes that it holds the committed batches for as long as its epochs match theirs. */
  #readAll(who: string, seen: SeenReplica, log: Log): void {
    try {
      seen.batches = this.#committedBefore(log.start);
      this.#extend(who, seen, log);
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') throw error;
      const isHeld = ({ start, end, epoch }: SeenBatch): boolean =>
        end <= log.start || (end <= log.end && (start < log.start || log.epochAt(start) === epoch));
      const other = this.committed.findIndex((batch) => !isHeld(batch));
      seen.batches = other < 0 ? [...this.committed] : this.committed.slice(0, other);
      this.#extend(who, seen, log);
    }
  }

  /** Batches below the log start cannot be read, but must have been committed. */
  #committedBefore(start: number): SeenBatch[] {
    return this.committed.slice(0, indexOf(this.committed, start));
  }

  /** Drops the observed batches that the log has truncated. */
  #cut(seen: SeenReplica, log: Log): void {
    for (let last = seen.batches.at(-1); last !== undefined; last = seen.batches.at(-1)) {
      if (last.end <= log.start) break;
      if (last.end <= log.end) {
        const [view] = log.viewsFrom(Math.max(last.start, log.start), 1, 'end').views;
        if (view !== undefined && epochAt(view, 0) === last.epoch && crcAt(view, 0) === last.crc) return;
      }
      seen.batches.pop();
    }
    seen.batches = this.#committedBefore(log.start);
  }

  /** Reads new batches and checks log matching: an (epoch, start) has the same content and prefix on every node. */
  #extend(who: string, seen: SeenReplica, log: Log): void {
    let next = Math.max(seen.batches.at(-1)?.end ?? 0, log.start);
    while (next < log.end) {
      const { views, nextOffset } = log.viewsFrom(next, READ_BYTES, 'end');
      for (const view of views) {
        for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
          const batch = this.#identify(who, view, at, seen.batches.at(-1));
          seen.batches.push(batch);
        }
      }
      next = nextOffset;
    }
  }

  #identify(who: string, view: Buffer, at: number, previous: SeenBatch | undefined): SeenBatch {
    const start = baseOffsetAt(view, at);
    const epoch = epochAt(view, at);
    const crc = crcAt(view, at);
    const key = `${epoch}:${start}`;
    const known = this.#identities.get(key);
    const chain = `${previous?.identity ?? 0}|${start}|${crc}|${epoch}`;
    const end = lastOffsetAt(view, at) + 1;
    // Repair may replace deleted, corrupted records with an empty batch.
    const stamp = stampAt(view, at);
    const isFiller = isControlAt(view, at)
      ? stamp !== undefined && maxTimestampAt(view, at) < 0
      : recordCountAt(view, at) === 0;
    const isEmptied = isFiller && end <= this.#deletableTo;
    let identity = isEmptied && known !== undefined ? known : this.#chains.get(chain);
    if (identity === undefined) {
      identity = this.#chains.size + 1;
      this.#chains.set(chain, identity);
    }
    must(known === undefined || known === identity, () => `log matching: ${who} has another batch or past at ${key}`);
    this.#identities.set(key, identity);
    const hiddenBelow = hiddenThrough(previous);
    this.#rawOffsets.set(`${start - hiddenBelow}:${crc}`, start);
    return {
      start,
      end,
      epoch,
      crc,
      isControl: isControlAt(view, at),
      isHidden: stamp !== undefined,
      hiddenBelow,
      producerId: producerIdAt(view, at),
      producerEpoch: producerEpochAt(view, at),
      sequence: baseSequenceAt(view, at),
      isTransactional: isTransactionalAt(view, at),
      result: isControlAt(view, at) ? decodeMarker(view, at)?.result : undefined,
      identity,
    };
  }

  /**
   * Checks state-machine safety up to a replica's high watermark.
   * @param isNew the replica has just restarted, and may have missed an unclean recovery
   */
  #committedTo(who: string, seen: SeenReplica, to: number, isNew: boolean): void {
    let at = indexOf(seen.batches, seen.highWatermark);
    for (let batch = seen.batches[at]; batch !== undefined && batch.start < to; batch = seen.batches[++at]) {
      must(batch.end <= to, () => `${who}: the high watermark ${to} is inside a batch`);
      const known = this.committed[indexOf(this.committed, batch.start)];
      if (batch.identity === known?.identity || (isNew && this.#lost.has(batch.identity))) continue;
      must(known === undefined, () => `${who}: committed another batch at ${batch.start}`);
      must(batch.start === this.committedEnd, () => `${who}: committed with a gap`);
      this.#commit(batch);
    }
  }

  #commit(batch: SeenBatch): void {
    this.committed.push(batch);
    this.happened.commits++;
    if (batch.isHidden) this.happened['hidden batches']++;
    if (batch.result !== undefined) this.happened['transaction markers']++;
    const isGap = batch.isControl && batch.result === undefined && !batch.isHidden && batch.hiddenBelow > 0;
    must(!isGap, () => `${this.name}: the control batch at ${batch.start} is visible, though offsets are dense`);
    if (batch.producerId < 0 || batch.isControl) return;
    const key = sequenceOf(batch);
    const other = this.#sequences.get(key);
    const mayRepeat = other === undefined || other < this.#forgottenBelow;
    must(mayRepeat, () => `${this.name}: sequence ${key} was committed at ${other} and at ${batch.start}`);
    this.#sequences.set(key, batch.start);
  }
}
