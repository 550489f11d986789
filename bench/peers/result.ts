/** The result of `varve bench peers`, as `--json` writes it. */
import type { Environment, LatencyMs } from '../result/result.js';
import { comparePairs, median, type PairComparison, type Spread, spread } from '../../harness/statistics.js';
import type { Contender, MissingPeer, TailFigures } from './peer.js';
import type { SyncCheck } from './sync-check.js';
import type { WarmUp } from './warm-up.js';

export interface LoadShape {
  readonly recordBytes: number;
  readonly producers: number;
  /** Records in flight per producer. 1: the next record is sent when the one before it is acknowledged. */
  readonly window: number;
}

export interface PeersPlan {
  /** Names of peers, besides Varve and the baseline. */
  readonly peers: readonly string[];
  /** Addresses of external servers, by peer. */
  readonly addresses: Readonly<Record<string, string>>;
  readonly loads: readonly LoadShape[];
  readonly rounds: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly seed: number;
  readonly payloadFile?: string;
  /** With `--table`: Varve's nodes for each of Kafka's three brokers. */
  readonly nodesPerHost?: number;
}

export interface Figures extends LatencyMs, Partial<TailFigures> {
  readonly recordsPerSecond: number;
  /** Sustained loads only: bytes written to the device ÷ bytes of record values on all replicas. */
  readonly deviceBytesPerByte?: number;
  /** Sustained loads only: records deleted by retention so far. */
  readonly deletedRecords?: number;
  /** The offered rate in records per second. Set only for sustained loads at a fixed rate. */
  readonly offeredPerSecond?: number;
  /** CPU time per record, summed over all nodes. Absent for libraries and for servers that the user runs. */
  readonly serverCpuUs?: number;
  /** The part of `serverCpuUs` on main threads: Varve's event loops. Absent for a JVM, whose main thread only waits. */
  readonly mainThreadCpuUs?: number;
  /** CPU time per record of the process that sends the records. */
  readonly clientCpuUs?: number;
  /** The share of the machine's CPU time that was idle, in percent. Absent where the OS does not report it. */
  readonly idlePercent?: number;
  /** Resident memory of the largest server process, without mapped files. Absent whenever `serverCpuUs` is absent. */
  readonly nodeBytes?: number;
}

export interface PeerRound extends Figures {
  readonly round: number;
  readonly yardstickMs: number;
}

export interface ContenderResult extends Pick<Contender, 'name' | 'ack' | 'settings' | 'isDefault' | 'role'> {
  readonly peer: string;
  readonly version: string;
  /** The client library and its version, for peers with a load driver. */
  readonly client?: string;
  /** The result of the fsync check. Absent if strace could not attach. */
  readonly syncs?: SyncCheck;
  /** Absent with `--warmup 0`. */
  readonly warmUp?: WarmUp;
  /** The rounds of each load, in the order of the plan's loads. */
  readonly rounds: readonly (readonly PeerRound[])[];
}

export interface PeersResult {
  readonly schema: 'varve-bench-peers';
  readonly schemaVersion: 1;
  readonly command: string;
  readonly startedAt: string;
  readonly seconds: number;
  readonly plan: PeersPlan;
  readonly environment: Environment;
  readonly contenders: readonly ContenderResult[];
  /** Peers that were skipped, and why. */
  readonly missing: readonly (MissingPeer & { readonly peer: string })[];
  /** Violations of a contender's stated guarantee. Any of them fails the run. */
  readonly failures: readonly string[];
  readonly warnings: readonly string[];
}

export function isOneAtATime(load: LoadShape): boolean {
  return load.producers * load.window === 1;
}

export interface Beside {
  /** Varve's advantage as a factor: in records/s, or in median latency with one record in flight. */
  readonly times: Spread;
  readonly verdict: PairComparison['verdict'];
}

/**
 * Compares a contender with Varve. Undefined if either was not measured, or the contender is Varve.
 * @param own default: Varve's configuration with the same acknowledgement guarantee
 */
export function besideVarve(
  result: PeersResult,
  contender: ContenderResult,
  load: number,
  own = result.contenders.find(({ role, ack }) => role === 'varve' && ack === contender.ack),
): Beside | undefined {
  if (own === undefined || own === contender) return undefined;
  const single = isOneAtATime(result.plan.loads[load] as LoadShape);
  const goodness = (round: PeerRound) => (single ? 1 / round.p50Ms : round.recordsPerSecond);
  const ratios = (contender.rounds[load] ?? []).flatMap((theirs) => {
    const ours = own.rounds[load]?.find(({ round }) => round === theirs.round);
    return ours === undefined ? [] : goodness(ours) / goodness(theirs);
  });
  const times = spread(ratios);
  if (times === undefined) return undefined;
  // A reader divides the two medians that the table prints, and the median of the rounds' ratios can be far from that.
  const [ours, theirs] = [own, contender].map(({ rounds }) =>
    median(rounds[load]!.map((round) => (single ? round.p50Ms : round.recordsPerSecond))),
  ) as [number, number];
  return { times: { ...times, median: single ? theirs / ours : ours / theirs }, verdict: comparePairs(ratios).verdict };
}
