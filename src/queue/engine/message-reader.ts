/** Reads a queue's messages without taking them. */
import { accepted } from './accepted.js';
import { idOf } from '../contract/arguments.js';
import type { Queue, QueuedMessage } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import type { ListedMessage } from '../contract/worker-types.js';
import { type MessageRow, type Place, placeOf, redeliveriesOf, type ShardErrorCode } from '../shard/shard-commands.js';
import {
  type BrowsePage,
  type BrowsePosition,
  dueDateOf,
  type InspectedPage,
  type Inspection,
  type ShardQuestion,
} from '../shard/shard-machine.js';
import type { Shards } from '../sessions/shards.js';
import { withMessage } from '../sessions/stored-message.js';
import type { Candidate } from './redrive.js';

export type Page = BrowsePage & { messageAt(i: number): QueuedMessage };

export class MessageReader {
  readonly #shards: Shards;
  readonly #lifetime: Lifetime;

  constructor(shards: Shards, lifetime: Lifetime) {
    this.#shards = shards;
    this.#lifetime = lifetime;
  }

  /** For operators: a page of a queue's messages in one state. */
  async inspect(
    queue: Queue,
    inspection: Omit<Inspection, 'queue'>,
  ): Promise<InspectedPage & { messageAt(i: number): QueuedMessage }> {
    const page = await this.read(queue, ['inspect', { ...inspection, queue: idOf(queue) }], true);
    return page as InspectedPage & typeof page;
  }

  /** The first messages in a state that fit the limit, but at least one. */
  async list(queue: Queue, state: 'ready' | 'delayed', limit: Inspection['limit']): Promise<ListedMessage[]> {
    const page = (await this.read(queue, ['inspect', { queue: idOf(queue), state, limit }], false)) as InspectedPage &
      Page;
    return page.keys.map((_, i) =>
      Object.assign(page.messageAt(i), state === 'delayed' && { dueAt: dueDateOf(page, i) }),
    );
  }

  /** Like `peek`, but with the position of each message, for operators. */
  async head(queue: Queue, count: number): Promise<Candidate[]> {
    const { rows, messageAt } = await this.read(queue, ['peek', idOf(queue), count], true);
    return rows.map((row, i) => {
      const { message, redeliveries } = messageAt(i);
      return { key: placeOf(row), message, redeliveries };
    });
  }

  /** Like `head`, but only the messages with this id. It reads the queue up to the last one that it returns. */
  async withId(queue: Queue, id: string, count: number): Promise<Candidate[]> {
    const found: Candidate[] = [];
    for await (const [queued, key] of this.browse(queue, false, true))
      if (queued.message.id === id && found.push({ ...queued, key }) === count) break;
    return found;
  }

  async *browse(queue: Queue, withHeld: boolean, zeroCopy: boolean): AsyncIterable<readonly [QueuedMessage, Place]> {
    for (let from: BrowsePosition | undefined; ; ) {
      const { rows, messageAt, end } = await this.read(queue, ['browse', queue.id, withHeld, from], zeroCopy);
      if (rows.length === 0) return;
      for (const [i, row] of rows.entries()) {
        from = { after: placeOf(row), end };
        yield [messageAt(i), from.after];
      }
    }
  }

  /** Asks the shard for messages, after this node's earlier commands, and reads them. Each is decoded on demand. */
  async read(queue: Queue, question: ShardQuestion, zeroCopy: boolean): Promise<Page> {
    const { lastSession, handle, reader } = this.#shards.of(queue);
    await lastSession?.idle();
    return this.#lifetime.retry(`queue ${JSON.stringify(queue.name)}`, async () => {
      const given = (await handle.ask(question)) as BrowsePage | MessageRow[] | ShardErrorCode | null;
      const answer = accepted(queue, given ?? 'UNKNOWN_QUEUE');
      const page = Array.isArray(answer) ? { rows: answer, end: 0 } : answer;
      const encoded = await reader.read(page.rows);
      const messageAt = (i: number): QueuedMessage => {
        const [_pieces, storedAt, failures, _priority, seq] = page.rows[i]!;
        const redeliveries = redeliveriesOf(page.rows[i]!);
        return withMessage(
          { storedAt, redeliveries, failures, ticket: queue.settings.tickets ? seq : undefined },
          encoded[i]!,
          zeroCopy,
        );
      };
      return { ...page, messageAt };
    });
  }
}
