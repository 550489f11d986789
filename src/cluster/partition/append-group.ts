/** The appends of one request to many partitions of this node. They share one deadline and one promise. */
import { type ErrorCode, VarveError } from '../../errors/errors.js';
import type { ProduceReplyHeader } from '../../rpc/protocol.js';
import { ProduceRequest } from '../replica/produce-request.js';
import type { LocalPartition } from './local-partition.js';
import type { AppendResult, Partition } from './types.js';

const SKIPPED = -1;

export class AppendGroup {
  /** Resolves when every part has its outcome. */
  readonly settled: Promise<void>;
  readonly #request: ProduceRequest;
  #results: ProduceReplyHeader[0] = [];

  /** @param parts the number of appends; each must be given to `append` or `skip` once */
  constructor(acks: 0 | 1 | -1, parts: number, deadline: number) {
    let resolve: () => void;
    this.settled = parts === 0 ? Promise.resolve() : new Promise((given) => (resolve = given));
    this.#request = new ProduceRequest(acks, parts, 0, deadline, (_, results) => {
      this.#results = results;
      resolve();
    });
  }

  /** @param partition a handle without the `forward` option */
  append(part: number, partition: Partition, batches: Buffer): void {
    (partition as LocalPartition).produce(this.#request, part, batches, 0, batches.length);
  }

  /** Moves the deadline of all parts to a later time. */
  extend(deadline: number): void {
    this.#request.deadline = Math.max(this.#request.deadline, deadline);
  }

  skip(part: number): void {
    this.#request.succeed(part, SKIPPED, SKIPPED);
  }

  /** Once `settled`: what `Partition.append` would have resolved or rejected with; undefined for a skipped part. */
  outcomeOf(part: number): AppendResult | VarveError | undefined {
    const [code, message, baseOffset, logStart] = this.#results[part]!;
    if (code !== '') return new VarveError(code as ErrorCode, message);
    return baseOffset === SKIPPED ? undefined : { baseOffset, logStart };
  }
}
