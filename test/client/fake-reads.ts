/** Splits a connection's FetchMany requests into their reads, so that a fake node and its tests can treat each as one Fetch. */
import type { Connection } from '../../src/rpc/connection.js';
import { type FetchHeader, type FetchManyHeader, FrameType } from '../../src/rpc/protocol.js';

export class FakeReads {
  readonly #connection: Connection;
  /** The correlation id of the request that carries the next answers. */
  #waiting: number | undefined;
  #answers: unknown[] = [];
  #bodies: Buffer[] = [];

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** @param serve gets each read, and a connection on which a reply to `id` answers it */
  add(
    correlationId: number,
    header: FetchManyHeader,
    serve: (connection, id: number, read: FetchHeader) => void,
  ): void {
    const [, maxBytes, minBytes, maxWaitMs, reads] = header;
    this.#flush();
    this.#waiting = correlationId;
    const connection = {
      reply: (_type, id, read, batches = []) => this.#answer([id, '', Buffer.concat(batches).length, read], batches),
      replyError: (id, { code, message }) => this.#answer([id, code, message], []),
      destroy: (error) => this.#connection.destroy(error),
    };
    for (const [id, topic, partition, offset, topicId] of reads)
      serve(connection, id, [topic, partition, offset, maxBytes, minBytes, maxWaitMs, topicId]);
    if (this.#answers.length > 0) this.#flush();
  }

  #answer(answer: unknown, batches: Buffer[]): void {
    this.#answers.push(answer);
    this.#bodies.push(...batches);
    this.#flush();
  }

  #flush(): void {
    if (this.#waiting === undefined) return;
    this.#connection.reply(FrameType.FetchManyReply, this.#waiting, [this.#answers.splice(0)], this.#bodies.splice(0));
    this.#waiting = undefined;
  }
}
