/** The fetching half of one ShareFetch: waits for records in the session's partitions, and acquires as many as the request allows. */
import { isTransient, type Node, type Partition, type PartitionRead, type ReadLimits, sleep } from '../../../main.js';
import type { Delivery, Offer, SharedPartition } from '../../../share/main.js';
import { MAX_REQUEST_BYTES } from '../../../listener/request-budget.js';
import { checkLeader } from '../data/topics.js';
import type { ShareFetch } from '../protocol/apis/share.js';
import { Errors, errorCodeOf } from '../protocol/errors.js';
import type { RequestOf } from '../protocol/schema.js';
import type { RequestContext } from '../server/contract.js';
import { sharedPartition } from './acknowledgements.js';
import { OfferedBatches } from './offered-batches.js';
import { type ShareConfig, sharesOf, startOf } from './share-groups.js';
import type { SessionPartition, ShareSession } from './share-sessions.js';

type Request = RequestOf<typeof ShareFetch>;

const BATCH_OPTIMIZED = 0;
const FIRST_READ_BYTES = 256 * 1024;
const MIN_READ_BYTES = 16 * 1024;
/**
 * The maximum wait of a fetch that is large enough to be charged for memory, so that it does not keep that memory from other requests for
 * long.
 */
const CHARGED_WAIT_MS = 1000;
/** How long one partition's read may wait for the object store in each round. */
const REMOTE_TURN_MS = 50;
/** The pause before a failed fetch is answered, since clients repeat it at once. */
const FAILURE_PAUSE_MS = 100;
const PARTITION_STEPS = 10;

export interface Fetched extends Pick<SessionPartition, 'topicId' | 'index'> {
  readonly errorCode?: number;
  /** The partition to which an error refers, if it exists. */
  readonly partition?: Partition | undefined;
  readonly records?: readonly Buffer[];
  readonly granted?: readonly Delivery[];
}

export class Acquisition {
  readonly #request: Request;
  readonly #session: ShareSession;
  readonly #config: ShareConfig;
  readonly #context: RequestContext;
  readonly #results: Fetched[] = [];
  /** Aborted when the share session or the request's connection has ended. */
  readonly #ended: AbortSignal;
  #recordsLeft = 0;
  #bytesLeft = 0;

  constructor(request: Request, session: ShareSession, config: ShareConfig, context: RequestContext) {
    this.#request = request;
    this.#session = session;
    this.#config = config;
    this.#context = context;
    const { connection } = context;
    this.#ended =
      connection === session.connection ? session.ended : AbortSignal.any([session.ended, connection.closed]);
  }

  /** @returns the partitions that have records or an error */
  async run(): Promise<Fetched[]> {
    const { node, connection, budget } = this.#context;
    const { environment } = node;
    const { maxWaitMs, minBytes } = this.#request;
    const isCharged = budget.remainingBytes < MAX_REQUEST_BYTES;
    const deadline = environment.monotonic() + (isCharged ? Math.min(maxWaitMs, CHARGED_WAIT_MS) : maxWaitMs);
    const timeLeft = (): number => Math.max(0, Math.ceil(deadline - environment.monotonic()));
    if (minBytes > 1) await this.#waitForBytes(timeLeft());
    for (;;) {
      // Slow clients may have used up the listener's memory during the wait.
      if (!connection.transport.writable) await connection.transport.whenWritable();
      const { chargedBytes } = budget;
      const idle = await this.#round();
      if (this.#results.length > 0 || idle.length === 0 || timeLeft() === 0 || this.#ended.aborted) break;
      budget.release(budget.chargedBytes - chargedBytes);
      await sharesOf(node).wait(idle, timeLeft(), this.#ended);
    }
    if (this.#results.length > 0 && this.#results.every(({ errorCode }) => errorCode === Errors.REPLICA_NOT_AVAILABLE))
      await sleep(environment, Math.min(timeLeft(), FAILURE_PAUSE_MS));
    return this.#results;
  }

  async #waitForBytes(maxWaitMs: number): Promise<void> {
    const { node, broker } = this.#context;
    const poll = node.cluster.fetchSession();
    const close = (): void => poll.close();
    for (const [key, { partition, nextOffset }] of this.#session.used) {
      if (this.#session.partitions.has(key) && nextOffset !== undefined && !partition.isDeleted)
        poll.set(key, node.partition(partition.topic, partition.index), nextOffset, {
          isolation: this.#config.isolation,
        });
    }
    this.#ended.addEventListener('abort', close);
    if (poll.size > 0)
      await poll.wait({ minBytes: Math.min(this.#request.minBytes, broker.options.fetchMaxBytes), maxWaitMs });
    this.#ended.removeEventListener('abort', close);
    close();
  }

  /**
   * Reads one partition after the other, within the request's remaining limits. Their acquisitions are replicated
   * together.
   * @returns the partitions that were tried
   */
  async #round(): Promise<SharedPartition[]> {
    const { partitions, groupId, used } = this.#session;
    const context = this.#context;
    this.#recordsLeft = this.#request.maxRecords;
    const quotaBytes = context.connection.transport.quota.bytesPerSecond('consume');
    this.#bytesLeft = Math.min(this.#request.maxBytes, context.broker.options.fetchMaxBytes, quotaBytes);
    const tried: SharedPartition[] = [];
    const claims: Promise<void>[] = [];
    for (const [key, entry] of [...partitions]) {
      const waiting = context.budget.pace(PARTITION_STEPS);
      if (waiting !== undefined) await waiting;
      if (this.#recordsLeft <= 0 || this.#bytesLeft <= 0 || this.#ended.aborted) break;
      // Move the partition to the back of the rotation.
      if (partitions.delete(key)) partitions.set(key, entry);
      let shared: SharedPartition | undefined;
      try {
        shared = sharedPartition(context, groupId, entry.topicId, entry.index);
        checkLeader(context.node, shared.partition);
      } catch (error) {
        this.#results.push({ ...entry, errorCode: errorCodeOf(error), partition: shared?.partition });
        continue;
      }
      used.set(key, shared);
      tried.push(shared);
      await new Promise<void>(
        (onOffered) => void claims.push(this.#acquire(entry, shared, onOffered).finally(onOffered)),
      );
    }
    await Promise.all(claims);
    return tried;
  }

  async #acquire(entry: SessionPartition, shared: SharedPartition, onOffered: () => void): Promise<void> {
    const { node, connection, budget } = this.#context;
    const { groupId, memberId } = this.#session;
    const { durationMs, maxDeliveries, maxPending, isolation } = this.#config;
    const { partition } = shared;
    const start = () => startOf(node, groupId);
    const maxRecords = this.#recordsLeft;
    const options = {
      holder: memberId,
      durationMs,
      maxRecords,
      maxDeliveries,
      maxPending,
      isolation,
      start,
      epoch: partition.epoch,
    };
    let allowedBytes = this.#bytesLeft;
    let hasOffered = false;
    const reader = async (offer: Offer): Promise<OfferedBatches | undefined> => {
      // Limit the read to about what will be acquired, since reading copies small batches.
      const expectedBytes = entry.bytesPerRecord === 0 ? FIRST_READ_BYTES : entry.bytesPerRecord * options.maxRecords;
      const maxBytes = Math.min(allowedBytes, Math.ceil(expectedBytes) + MIN_READ_BYTES);
      // Reserve memory for the records, which stay in memory while their acquisition is replicated.
      const reservedBytes = offer.from < partition.highWatermark ? Math.min(maxBytes, budget.remainingBytes) : 0;
      if (reservedBytes > 0) await budget.reserve(reservedBytes, 'the records that were read');
      if (!connection.transport.writable) return undefined;
      const read = await readInTurn(node, partition, offer.from, { maxBytes, isolation });
      budget.release(Math.max(0, reservedBytes - (read?.bytes ?? 0)));
      if (read === undefined) return undefined;
      const batches = new OfferedBatches(read, offer, this.#request.shareAcquireMode === BATCH_OPTIMIZED);
      if (offer.count === 0) read.release?.();
      else if (read.release !== undefined) connection.afterResponse(read.release);
      if (offer.count === 0 || hasOffered) return batches;
      // If none of the offered records is acquired, the retry must stay within the record and byte limits that are deducted here.
      hasOffered = true;
      options.maxRecords = Math.min(maxRecords, offer.count);
      allowedBytes = batches.bytes;
      this.#recordsLeft -= offer.count;
      this.#bytesLeft -= batches.bytes;
      entry.bytesPerRecord = batches.bytes / batches.offsets;
      onOffered();
      return batches;
    };
    try {
      const acquired = await shared.acquire(options, reader);
      if (acquired === undefined) return;
      this.#results.push({ ...entry, granted: acquired.granted, records: acquired.read!.covering(acquired.granted) });
    } catch (error) {
      // Map transient errors to retriable codes, since Java's consumer gives up on most others.
      const isPassing = isTransient(error) && partition.leader === node.options.nodeId;
      const errorCode = isPassing
        ? Errors.REPLICA_NOT_AVAILABLE
        : isTransient(error)
          ? Errors.NOT_LEADER_OR_FOLLOWER
          : errorCodeOf(error);
      this.#results.push({ ...entry, errorCode, partition });
    }
  }
}

/**
 * Reads a partition, or returns undefined if its records are still on their way from the object store: other partitions must not wait for
 * them.
 */
async function readInTurn(
  node: Node,
  { topic, index }: Partition,
  offset: number,
  limits: ReadLimits,
): Promise<PartitionRead | undefined> {
  const partition = node.partition(topic, index);
  if (offset >= (partition.tier?.local.offset ?? 0)) return partition.read(offset, limits);
  const turn = new AbortController();
  const timer = node.environment.after(REMOTE_TURN_MS, () => turn.abort());
  try {
    return await partition.read(offset, { ...limits, signal: turn.signal });
  } catch (error) {
    if (error === turn.signal.reason) return undefined;
    throw error;
  } finally {
    node.environment.cancel(timer);
  }
}
