/**
 * Sends a client's administrative changes. All attempts at one change carry the same `ChangeId` (concurrency/change-origin.ts), as JSON in
 * the frame's body.
 */
import { ChangeNumbers } from '../concurrency/change-numbers.js';
import { VarveError } from '../errors/errors.js';
import type { Reply } from '../rpc/connection.js';
import { FrameType } from '../rpc/protocol.js';
import type { Environment } from '../system/environment.js';
import type { NodeLink } from './node-link.js';

/** Makes one attempt at a request. */
export type Send = (link: NodeLink, header: readonly unknown[], timeoutMs: number) => Promise<Reply>;

export class ChangeSender {
  readonly #environment: Environment;
  readonly #numbers: ChangeNumbers;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#numbers = new ChangeNumbers(environment);
  }

  /** @param attempts sends the change as often as it likes, to any nodes */
  run(type: number, attempts: (send: Send) => Promise<Reply>): Promise<Reply> {
    const { monotonic } = this.#environment;
    return this.#numbers.run(async (idAt) => {
      let identity: Buffer[] | undefined;
      /** One function for each attempt that got no answer, which closes the connection that it was sent on. */
      const withdrawals: (() => void)[] = [];
      const send: Send = async (link, header, timeoutMs) => {
        const deadline = monotonic() + timeoutMs;
        const leftMs = (): number => Math.max(1, deadline - monotonic());
        if (!link.isOpen && !(await link.opensWithin(timeoutMs)))
          throw new VarveError('CONNECTION_LOST', `${link.address} has not answered yet`);
        identity ??= [Buffer.from(JSON.stringify(idAt(await timeOf(link, leftMs()))))];
        return link.request(type, header, leftMs(), identity).catch((error: VarveError) => {
          if (error.code === 'TIMEOUT' || error.code === 'OUTCOME_UNKNOWN') withdrawals.push(withdrawalOn(link));
          throw error;
        });
      };
      try {
        return await attempts(send);
      } finally {
        // Closing a connection tells a node that still holds an unanswered attempt to drop it. This is needed even after a success, since
        // no log may have stored the identity that would stop a repeat: the change may have needed no entry.
        for (const withdraw of withdrawals) withdraw();
      }
    });
  }
}

/** @returns a function that closes the link's present connection. A later one holds no copy, and other requests are using it. */
function withdrawalOn({ connection, address }: NodeLink): () => void {
  return () => connection?.destroy(new VarveError('CONNECTION_LOST', `${address} has not answered a change`));
}

/** Asks a node for the cluster's time. The client's own clock may be wrong by any amount. */
async function timeOf(link: NodeLink, timeoutMs: number): Promise<number> {
  const [time] = (await link.request(FrameType.Clock, [], timeoutMs)).header;
  if (Number.isSafeInteger(time)) return time as number;
  throw new VarveError('PROTOCOL_ERROR', `${link.address} has not told its time`);
}
