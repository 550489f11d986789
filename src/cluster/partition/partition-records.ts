/** `node.records`: iterates over a partition on any node, through elections and moves. */
import { type AbortOptions, abortable, checkSignal } from '../../concurrency/abort.js';
import { checkInteger, checkOptionNames } from '../../errors/arguments.js';
import { type Environment, turn } from '../../system/environment.js';
import type { Isolation } from '../../log/log.js';
import type { Record } from '../../record/types.js';
import { isTransient, retry } from '../../concurrency/retry.js';
import { LIMIT_NAMES } from './arguments.js';
import { decodeRead } from './decode-read.js';
import type { Partition, ReadLimits } from './types.js';

/** Options of `Node.records`. 'start' and 'end' are looked up when the iteration begins. */
export interface RecordsOptions extends ReadLimits, AbortOptions {
  /** Default 'read_committed', which leaves out aborted transactions, and for which 'end' is where the first open one begins. */
  readonly isolation?: Isolation;
  /** The first offset. Default 'start'. */
  readonly from?: number | 'start' | 'end';
  /** The iteration ends before this offset. Default: it waits for new records. */
  readonly to?: number | 'end';
}

const POLL_MS = 10_000;

/** @param closing aborted when the node stops */
export async function* recordsOf(
  partition: Partition,
  environment: Environment,
  closing: AbortSignal,
  options: RecordsOptions,
): AsyncGenerator<Record, void> {
  checkOptionNames(options, [...LIMIT_NAMES, 'from', 'to', 'signal']);
  const {
    from = 'start',
    to = Number.MAX_SAFE_INTEGER,
    signal,
    isolation = 'read_committed',
    ...limits
  } = options as RecordsOptions;
  const abort = signal && { signal };
  const policy = { when: (error: unknown) => isTransient(error) && !closing.aborted, ...abort };
  const patiently = <T>(call: () => Promise<T>): Promise<T> => abortable(retry(environment, policy, call), signal);
  const offsetOf = async (name: string, at: number | 'start' | 'end'): Promise<number> =>
    at === 'start' || at === 'end'
      ? (await patiently(() => partition.offsetFor(at, isolation))).offset
      : checkInteger(name, at, 0);
  checkSignal(signal);
  try {
    let next = await offsetOf('from', from);
    const end = await offsetOf('to', to);
    while (next < end) {
      const read = await patiently(() => partition.read(next, { ...limits, ...abort, isolation, maxWaitMs: POLL_MS }));
      for (const record of await decodeRead(read)) {
        if (record.offset >= end) return;
        signal?.throwIfAborted();
        yield record;
      }
      next = read.nextOffset;
      // Local reads of a backlog resolve at once, and would hold up the node's heartbeats.
      await turn(environment);
    }
  } catch (error) {
    closing.throwIfAborted();
    throw error;
  }
}
