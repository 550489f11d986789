/**
 * Executes a balance plan, a few partitions at a time, as ordinary replica moves. The plan is not stored: the moves that
 * were stated finish by themselves, and the next plan starts from wherever the last run ended.
 */
import { PARALLEL_COPIES, THROTTLE_MIN } from '../../controller/balance/throttle.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import { FrameType, type TransferLeadershipHeader } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { type BalanceMove, type BalancePlan, type BalancePlanOptions, planBalance } from './balance-plan.js';
import {
  assign,
  type Configuration,
  checkThrottle,
  type ManyMovesOptions,
  type MoveOptions,
  type ReplacedPartition,
} from './replica-moves.js';
import type { NodeDescription } from './topics.js';
import { checkInteger } from '../../errors/arguments.js';

/** Options of `Admin.balance`. Its `throttle` may be as low as 1 MiB a second. */
export interface BalanceOptions extends BalancePlanOptions, ManyMovesOptions {
  /**
   * How many partitions move at once, up to 64; fewer if `throttle` would give each less than 1 MiB a second. Default:
   * half the number of nodes. More would cause so many simultaneous elections in a small cluster that producers notice.
   */
  readonly parallel?: number;
  /** Called before anything moves, and again after replanning. */
  readonly onPlan?: (plan: BalancePlan) => void;
}

export const MAX_PARALLEL = 64;
/** The most plans in one run. The run replans if replicas changed meanwhile, as when an interrupted run's copies finish. */
const PLANS = 3;
/** After an abort, started moves get this long to reach the copying stage, which their leaders then finish without this client. */
const ABORT_GRACE_MS = 1000;
const TRANSFER_ATTEMPTS = 3;

export async function balance(cluster: ClusterClient, options: BalanceOptions): Promise<ReplacedPartition[]> {
  const { signal, throttle, parallel: wanted, onPlan, onDone, onProgress } = options;
  checkThrottle(throttle, 1);
  if (wanted !== undefined) checkInteger('parallel', wanted, 1, MAX_PARALLEL);
  const most = Math.min(MAX_PARALLEL, Math.floor((throttle ?? Number.POSITIVE_INFINITY) / THROTTLE_MIN));
  const graceOver = new AbortController();
  const onAbort = (): void =>
    void cluster.environment.after(ABORT_GRACE_MS, () => graceOver.abort(signal!.reason)).unref();
  const results: ReplacedPartition[] = [];
  signal?.addEventListener('abort', onAbort);
  try {
    for (let plans = 1, isOutdated = true; isOutdated; plans++) {
      const { plan, nodes } = await planBalance(cluster, options);
      signal?.throwIfAborted();
      onPlan?.(plan);
      isOutdated = false;
      const parallel = Math.min(most, wanted ?? Math.max(1, Math.floor(plan.nodes.length / 2)));
      const each: MoveOptions = {
        signal: graceOver.signal,
        ...(onProgress && { onProgress }),
        ...(throttle !== undefined && { throttle: Math.floor(throttle / Math.min(parallel, PARALLEL_COPIES)) }),
      };
      await inParallel(plan.moves, parallel, async (move) => {
        signal?.throwIfAborted();
        const { topic, partition } = move;
        const error = await carryOut(cluster, move, nodes, each).catch((failure: unknown) => {
          if (failure instanceof VarveError && failure.code !== 'CLOSED') return failure;
          throw failure;
        });
        if (error instanceof OutdatedMove && plans < PLANS) isOutdated = true;
        else {
          results.push({ topic, partition, ...(error && { error }) });
          onDone?.(results.at(-1)!);
        }
      });
    }
    return results;
  } finally {
    signal?.removeEventListener('abort', onAbort);
  }
}

class OutdatedMove extends VarveError {
  constructor({ topic, partition }: BalanceMove) {
    super('CHANGE_FAILED', `${topic}-${partition}: something else keeps changing its replicas`);
  }
}

async function carryOut(
  cluster: ClusterClient,
  move: BalanceMove,
  nodes: readonly NodeDescription[],
  options: MoveOptions,
): Promise<undefined> {
  const { topic, partition, from, to } = move;
  const members = to.map((id) => ({ id, directory: nodes.find((node) => node.id === id)!.directory }));
  const wanted = async ({ voters }: Configuration): Promise<typeof members> => {
    const areVoters = (ids: readonly number[]): boolean =>
      ids.length === voters.length && voters.every(({ id }) => ids.includes(id));
    if (areVoters(from) || areVoters(to)) return members;
    throw new OutdatedMove(move);
  };
  await assign(cluster, topic, partition, wanted, options);
  const request: TransferLeadershipHeader = [topic, partition, to[0]!];
  for (let attempt = 1; ; attempt++) {
    try {
      await cluster.requestLeader(topic, partition, FrameType.TransferLeadership, request);
      return;
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'CHANGE_FAILED' || attempt === TRANSFER_ATTEMPTS)
        throw error;
    }
  }
}
