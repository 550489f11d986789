/**
 * Carries the accumulator's requests over the cluster's connections.
 *
 * Failures are classified here:
 * - CONNECTION_LOST, NOT_LEADER and OVERLOADED: nothing was appended, and a retry may succeed.
 * - A node that is closing, has a failed disk or does not know the topic yet will not stay leader. That becomes NOT_LEADER, and
 *   all nodes are asked about the topic.
 * - OUTCOME_UNKNOWN: the records may have been appended. A server's TIMEOUT means the same.
 *
 * Under acks 0 a request is complete once the kernel has its bytes. If that times out, the connection is closed.
 */
import { ERROR_CODES, type ErrorCode, VarveError } from '../../errors/errors.js';
import type { Connection } from '../../rpc/connection.js';
import { FrameType, type ProduceHeader } from '../../rpc/protocol.js';
import type { PartResult, ProducePart, ProduceTransport } from './accumulator.js';
import type { ClusterClient } from '../cluster-client.js';
import type { Acks } from '../options.js';

const KNOWN_CODES: ReadonlySet<unknown> = new Set(ERROR_CODES);

export class ClusterProduceTransport implements ProduceTransport {
  readonly #cluster: ClusterClient;
  readonly #acks: 0 | 1 | -1;
  readonly initProducerId: (() => Promise<number>) | undefined;

  constructor(cluster: ClusterClient, acks: Acks, idempotence: boolean) {
    this.#cluster = cluster;
    this.initProducerId = idempotence ? () => cluster.initProducerId() : undefined;
    this.#acks = acks === 'all' ? -1 : acks;
  }

  leaderOf(topic: string, partition: number): number {
    return this.#cluster.leaderOf(topic, partition);
  }

  whyNoLeader(topic: string, partition: number): string {
    return this.#cluster.whyNoLeader(topic, partition);
  }

  topicIdOf(topic: string): string | undefined {
    return this.#cluster.topicIdOf(topic);
  }

  maxBatchBytesOf(topic: string): number | undefined {
    return this.#cluster.maxBatchBytesOf(topic);
  }

  get lastError(): VarveError | undefined {
    return this.#cluster.lastError;
  }

  async recover(topic: string, partition: number, attempt: number): Promise<void> {
    await this.#cluster.recover(topic, partition, attempt);
    this.#cluster.requireDisk(topic, partition);
  }

  send(node: number, parts: readonly ProducePart[], timeoutMs: number): Promise<readonly PartResult[]> {
    return new Promise((onResults, onError) => {
      const link = this.#cluster.link(node);
      link.awaited.add(parts);
      const resolve = (results: readonly PartResult[]): void => {
        link.awaited.delete(parts);
        onResults(results);
      };
      const reject = (error: VarveError | undefined): void => {
        link.awaited.delete(parts);
        onError(error);
      };
      link.use((error, connection) => {
        if (link.hasRefused(error)) void this.#cluster.judgeRefusal(node, link, error, parts).then(reject);
        else if (connection === undefined) reject(error);
        else if (this.#acks === 0) this.#sendUnanswered(connection, parts, timeoutMs, resolve, reject);
        else this.#request(connection, parts, timeoutMs, resolve, reject);
        // Flush now: the accumulator has already batched, and the event-loop turn may last much longer.
        connection?.flush();
      });
    });
  }

  #request(
    connection: Connection,
    parts: readonly ProducePart[],
    timeoutMs: number,
    resolve: (results: readonly PartResult[]) => void,
    reject: (error: VarveError) => void,
  ): void {
    const header = this.#header(parts, timeoutMs);
    // Wait a little longer than the server's deadline, since its error is more informative than a local timeout.
    const waitMs = timeoutMs + ANSWER_GRACE_MS;
    connection.requestWith(FrameType.Produce, header, bodiesOf(parts), waitMs, (error, reply) => {
      if (error !== undefined) return reject(asProduceError(error.code, error.message, error));
      try {
        resolve(partResults(reply, parts.length));
      } catch (cause) {
        reject(asProduceError('OUTCOME_UNKNOWN', 'malformed produce response', cause));
      }
    });
  }

  #sendUnanswered(
    connection: Connection,
    parts: readonly ProducePart[],
    timeoutMs: number,
    resolve: (results: readonly PartResult[]) => void,
    reject: (error: VarveError) => void,
  ): void {
    // A node that reads nothing for this long is frozen or partitioned. Closing the connection fails all its requests.
    const waitMs = timeoutMs + ANSWER_GRACE_MS;
    const timer = this.#cluster.environment.after(waitMs, () => {
      connection.destroy(new VarveError('TIMEOUT', `${connection.remote} accepted no records for ${waitMs} ms`));
    });
    connection.sendWith(FrameType.Produce, this.#header(parts, timeoutMs), bodiesOf(parts), (error) => {
      this.#cluster.environment.cancel(timer);
      if (error !== undefined) reject(error);
      else resolve(parts.map(() => UNANSWERED));
    });
  }

  #header(parts: readonly ProducePart[], timeoutMs: number): ProduceHeader {
    const header = parts.map(({ topic, partition, byteLength, topicId }): ProduceHeader[2][number] =>
      topicId === undefined ? [topic, partition, byteLength] : [topic, partition, byteLength, topicId],
    );
    return [this.#acks, timeoutMs, header];
  }
}

const ANSWER_GRACE_MS = 1000;

const UNANSWERED: PartResult = Object.freeze({ error: undefined, baseOffset: -1 });

function bodiesOf(parts: readonly ProducePart[]): readonly Buffer[] {
  return parts.length === 1 ? parts[0]!.buffers : parts.flatMap(({ buffers }) => buffers);
}

function partResults(reply: readonly unknown[], count: number): PartResult[] {
  const [parts] = reply;
  if (!Array.isArray(parts) || parts.length !== count) throw new TypeError(`expected ${count} results`);
  return parts.map((part: unknown): PartResult => {
    const [code, message, baseOffset] = part as unknown[];
    if (code === '') {
      if (!Number.isSafeInteger(baseOffset) || (baseOffset as number) < 0) throw new TypeError('no base offset');
      return { error: undefined, baseOffset: baseOffset as number };
    }
    const error = KNOWN_CODES.has(code)
      ? asProduceError(code as ErrorCode, String(message))
      : new VarveError('OUTCOME_UNKNOWN', `the server returned an unknown error: ${code}: ${message}`);
    return { error, baseOffset: -1 };
  });
}

/** Errors about the server's state rather than about the records. */
const UNFIT_TO_LEAD: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'CLOSED',
  'DISK_FAILED',
  'UNKNOWN_TOPIC',
  'UNKNOWN_PARTITION',
]);

function asProduceError(code: ErrorCode, message: string, cause?: unknown): VarveError {
  if (UNFIT_TO_LEAD.has(code))
    return new VarveError('NOT_LEADER', `${code}: ${message}`, cause === undefined ? {} : { cause });
  const unknown = code === 'TIMEOUT' || code === 'OUTCOME_UNKNOWN';
  if (!unknown && cause instanceof VarveError) return cause;
  const text = unknown ? `${message}; the records may or may not be in the log` : message;
  return new VarveError(unknown ? 'OUTCOME_UNKNOWN' : code, text, cause === undefined ? {} : { cause });
}
