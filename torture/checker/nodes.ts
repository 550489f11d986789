/**
 * Checks what nodes report: leaders of epochs, log ends after recovery, truncations, replica contents, and acknowledgements after
 * a disk failure.
 */
import { entryOf, maximumOf, type RunningMaximum } from './columns.js';
import type { Configurations } from './configurations.js';
import { type HistoryState, OK, type Partition } from './history-state.js';
import type { Observers } from './observers.js';
import type { Fault, Leader, Name, Open, Replica, Truncate } from './operation.js';
import { ACKS_ALL, lowestEnd } from './permitted-loss.js';
import { type FlushMode, majorityOf } from './settings.js';

/** A kill or power cut, with each log's end offset after its node restarted. */
interface Stop {
  readonly fault: Fault;
  readonly line: number;
  readonly nodes: ReadonlySet<string>;
  /** Nodes whose last sync had failed. Under relaxed flush they may have lost recently acknowledged records. */
  readonly failed: ReadonlySet<string>;
  /** The log ends by partition number and node. */
  readonly ends: Map<number, Map<string, OpenedEnd>>;
}

interface OpenedEnd {
  readonly end: number;
  readonly time: number;
  readonly line: number;
}

interface Rot {
  readonly node: string;
  readonly offset: number;
  readonly line: number;
}

/** The batch that was seen first at a base offset, below its replica's high watermark. */
interface KnownBatch {
  readonly last: number;
  readonly epoch: number;
  readonly hash: string | undefined;
  readonly node: string;
  readonly line: number;
}

interface Dumps {
  readonly batches: Map<number, KnownBatch>;
  readonly ranges: { readonly from: number; readonly to: number; readonly node: string; readonly line: number }[];
}

export class Nodes {
  readonly #state: HistoryState;
  readonly #observers: Observers;
  readonly #configurations: Configurations;
  readonly #leaders = new Map<string, { readonly node: string; readonly line: number }>();
  readonly #epochs = new Map<string, { readonly epoch: number; readonly line: number }>();
  readonly #failed = new Map<string, { readonly time: number; readonly line: number }>();
  readonly #stops: Stop[] = [];
  /** Each node's stops since it last lost its disk. */
  readonly #stopsOf = new Map<string, Stop[]>();
  /** The history line of the last `open`, by partition and node. */
  readonly #opened = new Map<string, number>();
  readonly #rot = new Map<number, Rot[]>();
  readonly #dumps = new Map<number, Dumps>();
  /** By node, the faults that may have cost it data. */
  readonly #losses = new Map<string, { readonly fault: Fault; readonly line: number }[]>();
  /** By partition, the end of the acknowledged records that must survive a leader change. */
  readonly #promised = new Map<number, RunningMaximum>();

  constructor(state: HistoryState, observers: Observers, configurations: Configurations) {
    this.#configurations = configurations;
    this.#state = state;
    this.#observers = observers;
  }

  fault(fault: Fault, partitionOf: (name: Name) => Partition, line: number): void {
    const nodes = new Set((fault.nodes ?? []).map(String));
    if (fault.fault === 'sync-error') for (const node of nodes) this.#failed.set(node, { time: fault.time, line });
    if (fault.fault === 'bit-rot') {
      const { number } = partitionOf(fault.partition!);
      const rot = entryOf(this.#rot, number, () => []);
      for (const node of nodes) rot.push({ node, offset: fault.offset!, line });
    }
    this.#forgetDumps(fault);
    if (fault.fault === 'disk-lost') for (const node of nodes) this.#forget(node);
    if (fault.fault === 'disk-lost' || fault.fault === 'power-cut') {
      for (const node of nodes) entryOf(this.#losses, node, () => []).push({ fault, line });
    }
    if (fault.fault !== 'kill' && fault.fault !== 'power-cut') return;
    const stop = { fault, line, nodes, failed: new Set(this.#failed.keys()), ends: new Map() };
    this.#stops.push(stop);
    for (const node of nodes) entryOf(this.#stopsOf, node, () => []).push(stop);
  }

  /** Discards the earlier replica snapshots, since after a fault that may lose committed data later ones may differ. */
  #forgetDumps(fault: Fault): void {
    for (const [number, { batches, ranges }] of this.#dumps) {
      const { name, settings } = this.#state.partitions[number] as Partition;
      const end = lowestEnd(fault, name, settings);
      for (const [base, { last }] of batches) if (last >= end) batches.delete(base);
      this.#dumps.set(number, { batches, ranges: ranges.map((one) => ({ ...one, to: Math.min(one.to, end) })) });
    }
  }

  /** Resets the state of a node that lost its disk. */
  #forget(node: string): void {
    this.#stopsOf.delete(node);
    for (const [number, rot] of this.#rot)
      this.#rot.set(
        number,
        rot.filter((one) => one.node !== node),
      );
    for (const key of this.#epochs.keys()) if (key.endsWith(` ${node}`)) this.#epochs.delete(key);
    this.#observers.forget(`node ${node}`);
  }

  leader({ node, epoch }: Leader, partition: Partition, line: number): void {
    this.#state.permittedLoss.addEpoch(partition.name, epoch);
    this.#leads(partition, epoch, String(node), line);
    this.#reachEpoch(partition, String(node), epoch, line);
  }

  addSend(send: number): void {
    const { sends, nodes, partitions } = this.#state;
    if (sends.outcome.at(send) !== OK || sends.acks.at(send) === 0) return;
    const line = sends.line.at(send);
    const partition = partitions[sends.partition.at(send)] as Partition;
    if (this.#isForGood(send, partition)) {
      const promised = maximumOf(this.#promised, partition.number);
      promised.add(sends.time.at(send), sends.offset.at(send) + sends.count.at(send), line);
    }
    if (sends.node.at(send) < 0) return;
    const node = nodes.name(sends.node.at(send));
    if (sends.epoch.at(send) >= 0) this.#leads(partition, sends.epoch.at(send), node, line);
    const failed = this.#failed.get(node);
    if (failed === undefined || sends.begin.at(send) <= failed.time) return;
    this.#state.findings.report(
      'ack-after-sync-error',
      { partition: partition.name, offset: sends.offset.at(send) < 0 ? undefined : sends.offset.at(send) },
      [failed.line, line],
      () =>
        `node ${node} acknowledged a send although one of its writes or fsyncs had failed, and it had not been restarted`,
    );
  }

  /** Whether the acknowledgement must survive a leader change. */
  #isForGood(send: number, { settings }: Partition): boolean {
    const { sends } = this.#state;
    if (sends.offset.at(send) < 0 || sends.acks.at(send) === 0) return false;
    return sends.acks.at(send) === ACKS_ALL || settings.replicas?.length === 1;
  }

  #leads(partition: Partition, epoch: number, node: string, line: number): void {
    const key = `${partition.number} ${epoch}`;
    const known = this.#leaders.get(key);
    if (known === undefined) this.#leaders.set(key, { node, line });
    if (known === undefined || known.node === node) return;
    this.#state.findings.report(
      'two-leaders-one-epoch',
      { partition: partition.name },
      [known.line, line],
      () => `nodes ${known.node} and ${node} both led epoch ${epoch}`,
    );
  }

  #reachEpoch(partition: Partition, node: string, epoch: number, line: number): void {
    const key = `${partition.number} ${node}`;
    const known = this.#epochs.get(key);
    if (known === undefined || epoch > known.epoch) this.#epochs.set(key, { epoch, line });
    if (known === undefined || epoch >= known.epoch) return;
    this.#state.findings.report(
      'epoch-regression',
      { partition: partition.name },
      [known.line, line],
      () => `node ${node} is at leader epoch ${epoch}, and had reached ${known.epoch}`,
    );
  }

  open(open: Open, partition: Partition, line: number): void {
    const { time, begin = time, logStart, highWatermark, epoch, logEnd } = open;
    const node = String(open.node);
    const observer = `node ${node}`;
    this.#failed.delete(node);
    this.#observers.forgetHighWatermark(observer, partition);
    if (highWatermark !== undefined) {
      this.#observers.highWatermark(observer, highWatermark, partition, begin, time, line);
    }
    if (logStart !== undefined) this.#observers.logStart(observer, logStart, partition, begin, time, line);
    if (epoch !== undefined) this.#reachEpoch(partition, node, epoch, line);
    this.#judgeRot(open, partition, line);
    this.#endStops(partition, node, { end: logEnd, time, line });
  }

  /** Records a recovered log end for every kill or power cut since the log's previous `open`: it is the first to show what survived. */
  #endStops(partition: Partition, node: string, found: OpenedEnd): void {
    const key = `${partition.number} ${node}`;
    const opened = this.#opened.get(key) ?? 0;
    this.#opened.set(key, found.line);
    const stops = this.#stopsOf.get(node) ?? [];
    for (let i = stops.length - 1; i >= 0 && stops[i]!.line > opened; i -= 1) {
      entryOf(stops[i]!.ends, partition.number, () => new Map()).set(node, found);
    }
  }

  #judgeRot({ node, logEnd, damaged = [] }: Open, partition: Partition, line: number): void {
    const rot = this.#rot.get(partition.number);
    if (rot === undefined) return;
    for (const one of rot) {
      if (one.node !== String(node) || logEnd > one.offset) continue;
      if (damaged.some(([from, to]) => from <= one.offset && one.offset < to)) continue;
      this.#state.findings.report(
        'silent-repair-by-truncation',
        { partition: partition.name, offset: one.offset },
        [one.line, line],
        () => `node ${node} opened a log that ends at ${logEnd}, and reported no corruption at offset ${one.offset}`,
      );
    }
    this.#rot.set(
      partition.number,
      rot.filter((one) => one.node !== String(node)),
    );
  }

  truncate({ node, offset, highWatermark, time, begin = time }: Truncate, partition: Partition, line: number): void {
    const observer = `node ${node}`;
    const known = this.#observers.highestWatermark(observer, partition, begin);
    const highest = Math.max(highWatermark ?? -1, known?.value ?? -1);
    if (highWatermark !== undefined) {
      this.#observers.highWatermark(observer, highWatermark, partition, begin, time, line);
    }
    if (offset >= highest) return;
    const { findings, permittedLoss } = this.#state;
    const reason = permittedLoss.reasonForLowerEnd(partition.name, partition.settings, offset, begin);
    if (reason !== undefined) {
      findings.permit('committed-truncated', reason, line);
      return;
    }
    findings.report(
      'committed-truncated',
      { partition: partition.name, offset },
      [known?.line ?? 0, line],
      () => `node ${node} truncated its log at ${offset}, below its high watermark ${highest}`,
    );
  }

  replica(replica: Replica, partition: Partition, line: number): void {
    const { time, begin = time, logStart, highWatermark, batches, epochs } = replica;
    const observer = `node ${replica.node}`;
    this.#observers.highWatermark(observer, highWatermark, partition, begin, time, line);
    if (logStart !== undefined) this.#observers.logStart(observer, logStart, partition, begin, time, line);
    this.#judgeChain(replica, partition, line);
    if (epochs !== undefined) this.#judgeEpochIndex(replica, epochs, partition, line);
    if (!partition.settings.compacted) this.#compare(replica, partition, line);
    const last = batches.at(-1);
    if (last !== undefined) this.#state.permittedLoss.addEpoch(partition.name, last[2]);
  }

  #judgeChain({ node, batches }: Replica, partition: Partition, line: number): void {
    for (let i = 1; i < batches.length; i += 1) {
      const [, before, epochBefore] = batches[i - 1]!;
      const [base, _last, epoch] = batches[i]!;
      const where = { partition: partition.name, offset: base };
      if (base !== before + 1) {
        this.#state.findings.report(
          'offset-gap',
          where,
          [line],
          () => `node ${node} has a batch that ends at ${before}, and the next begins at ${base}`,
        );
      }
      if (epoch < epochBefore) {
        this.#state.findings.report(
          'epoch-regression',
          where,
          [line],
          () => `node ${node} has a batch of epoch ${epoch} after one of epoch ${epochBefore}`,
        );
      }
    }
  }

  #judgeEpochIndex(
    { node, batches }: Replica,
    epochs: NonNullable<Replica['epochs']>,
    partition: Partition,
    line: number,
  ): void {
    let entry = -1;
    for (const [base, last, epoch] of batches) {
      while (entry + 1 < epochs.length && epochs[entry + 1]![1] <= base) entry += 1;
      const next = epochs[entry + 1];
      // An epoch that begins inside the batch is a mismatch too.
      const atBase = epochs[entry]?.[0];
      const indexed = atBase === epoch && next !== undefined && next[1] <= last ? next[0] : atBase;
      if (indexed === epoch) continue;
      this.#state.findings.report('epoch-index-mismatch', { partition: partition.name, offset: base }, [line], () => {
        const says = indexed === undefined ? 'no epoch' : `epoch ${indexed}`;
        return `node ${node} has a batch of epoch ${epoch} at ${base}, and its epoch index says ${says}`;
      });
      return;
    }
  }

  #compare({ node, batches, highWatermark, logStart }: Replica, partition: Partition, line: number): void {
    const dumps = entryOf(this.#dumps, partition.number, () => ({ batches: new Map(), ranges: [] }));
    const from = logStart ?? batches[0]?.[0] ?? highWatermark;
    let isReported = false;
    for (const [base, last, epoch, hash] of batches) {
      if (last >= highWatermark) break;
      const other = dumps.batches.get(base);
      const mine = { last, epoch, hash: hash === undefined ? undefined : String(hash), node: String(node), line };
      if (other === undefined) dumps.batches.set(base, mine);
      const range = other === undefined ? dumps.ranges.find((one) => one.from <= base && last < one.to) : undefined;
      const differs =
        other === undefined
          ? range !== undefined
          : other.last !== last ||
            other.epoch !== epoch ||
            (mine.hash !== undefined && other.hash !== undefined && mine.hash !== other.hash);
      if (!differs || isReported) continue;
      isReported = true;
      const against = other ?? range!;
      this.#state.findings.report(
        'replica-divergence',
        { partition: partition.name, offset: base },
        [against.line, line],
        () => `nodes ${against.node} and ${node} hold different batches at offset ${base}`,
      );
    }
    const own = new Set(batches.map(([base]) => base));
    for (const [base, other] of isReported ? [] : dumps.batches) {
      if (base < from || other.last >= highWatermark || own.has(base)) continue;
      this.#state.findings.report(
        'replica-divergence',
        { partition: partition.name, offset: base },
        [other.line, line],
        () => `node ${other.node} holds a batch at offset ${base}, and node ${node} does not`,
      );
      break;
    }
    dumps.ranges.push({ from, to: highWatermark, node: String(node), line });
  }

  /** Checks that a majority still had every acknowledged record after restarting. */
  judge(): void {
    for (const stop of this.#stops) {
      for (const [number, ends] of stop.ends) {
        this.#judgeStop(stop, this.#state.partitions[number] as Partition, ends);
      }
    }
  }

  #judgeStop({ fault, line, nodes, failed }: Stop, partition: Partition, ends: ReadonlyMap<string, OpenedEnd>): void {
    const { replicas, flush } = partition.settings;
    // After a membership change, a different majority may hold the record.
    if (replicas === undefined || this.#configurations.haveOthers(partition, replicas)) return;
    // A node that was not stopped, or has not restarted, may have every record.
    const isJudged = (node: string): boolean => nodes.has(node) && (flush === 'sync' || !failed.has(node));
    const endOf = (node: string): number =>
      (isJudged(node) ? ends.get(node)?.end : undefined) ?? Number.POSITIVE_INFINITY;
    const majority = majorityOf(replicas.length);
    const reached = replicas.map(endOf).sort((a, b) => b - a)[majority - 1]!;
    const began = fault.begin ?? fault.time;
    if ((this.#promised.get(partition.number)?.before(began)?.value ?? 0) <= reached) return;
    const { sends, findings, permittedLoss } = this.#state;
    for (let send = 0; send < sends.length; send += 1) {
      const end = sends.offset.at(send) + sends.count.at(send);
      if (sends.partition.at(send) !== partition.number || end <= reached) continue;
      if (sends.time.at(send) >= began) return;
      if (sends.outcome.at(send) !== OK || !this.#isForGood(send, partition)) continue;
      // A replica may have lost the record in an earlier fault and not yet caught up.
      const hadLost = (node: string): boolean => this.#mayHaveLost(node, sends.begin.at(send), line, flush);
      if (replicas.filter((node) => endOf(node) >= end || hadLost(node)).length >= majority) continue;
      const promised = {
        acks: ACKS_ALL,
        begin: sends.begin.at(send),
        time: sends.time.at(send),
        epoch: -1,
        node: undefined,
        offset: sends.offset.at(send),
      };
      const goneBy = Math.max(...replicas.filter((node) => endOf(node) < end).map((node) => ends.get(node)!.time));
      const reason = permittedLoss.reason(partition.name, partition.settings, promised, goneBy);
      if (reason !== undefined) {
        findings.permit('ack-not-durable', reason, sends.line.at(send));
        continue;
      }
      const lines = [sends.line.at(send), line, ...[...ends.values()].map((one) => one.line)];
      findings.report(
        'ack-not-durable',
        { partition: partition.name, offset: sends.offset.at(send) },
        lines,
        () => `acknowledged up to ${end}, and after the ${fault.fault} a majority recovered only to ${reached}`,
      );
    }
  }

  /** Whether a fault between time `since` and line `before` may have cost the node acknowledged data under this flush mode. */
  #mayHaveLost(node: string, since: number, before: number, flush: FlushMode): boolean {
    return (this.#losses.get(node) ?? []).some(({ fault, line }) => {
      return line < before && since <= fault.time && (fault.fault === 'disk-lost' || flush !== 'sync');
    });
  }
}
