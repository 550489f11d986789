/**
 * Reads a shard's deliveries and messages. A node with an in-sync replica reads locally, so bodies cross the network
 * only once; other nodes ask the leader.
 */
import { type Channel, type MachineHandle, type Node, type RunningMachine, VarveError } from '../main.js';
import type { FeedPosition, MessageRow, ScanPosition } from './shard/shard-commands.js';
import type { FeedPage, ShardMachine } from './shard/shard-machine.js';
import { joinPieces, type StoredMessage } from './stored-message.js';
import type { Lifetime } from './contract/waiting.js';

export const SHARD_TOPIC = '__queue_shards';
const POLL_MS = 1000;
/** The size limit of one response. A single message piece is at most CHUNK_BYTES. */
const READ_BYTES = 3 * 1024 * 1024;

type Request = readonly ['feed', FeedPosition] | readonly ['scan', ScanPosition] | readonly ['read', offsets: number[]];
type Response = FeedPage | MessageRow[] | Buffer[];

export class ShardReader {
  readonly #node: Node;
  readonly #index: number;
  readonly #handle: MachineHandle<ShardMachine>;
  readonly #lifetime: Lifetime;
  readonly #channel: Channel<Request, Response>;
  readonly #copied = new WeakSet<StoredMessage[]>();

  constructor(node: Node, index: number, lifetime: Lifetime) {
    this.#node = node;
    this.#index = index;
    this.#handle = node.machine(SHARD_TOPIC, index);
    this.#lifetime = lifetime;
    this.#channel = node.channel(`queue-shard-${index}`);
    this.#channel.serve((request) => this.#serve(request));
  }

  /** Long-polls for a session's next deliveries. */
  async feed(position: FeedPosition): Promise<FeedPage> {
    const local = this.#local;
    return local === undefined ? ((await this.#ask(['feed', position])) as FeedPage) : this.#poll(local, position);
  }

  /** Long-polls for messages that a consumer's filter must check. */
  async scan(position: ScanPosition): Promise<MessageRow[]> {
    const local = this.#local;
    return local === undefined
      ? ((await this.#ask(['scan', position])) as MessageRow[])
      : this.#pollScan(local, position);
  }

  /** Reads encoded messages. @throws VarveError OFFSET_OUT_OF_RANGE if one was since settled or copied forward */
  async read(rows: readonly MessageRow[]): Promise<StoredMessage[]> {
    const offsets: number[] = [];
    // A message that went to many queues is in consecutive rows, and is read once.
    const isRepeat = (i: number): boolean => i > 0 && rows[i]![0][0] === rows[i - 1]![0][0];
    for (let i = 0; i < rows.length; i++) if (!isRepeat(i)) for (const offset of rows[i]![0]) offsets.push(offset);
    const local = this.#local;
    const pieces =
      local !== undefined && offsets.every((offset) => offset < local.next) ? await local.readBodies(offsets) : [];
    const isRemote = pieces.length === 0;
    while (pieces.length < offsets.length) {
      pieces.push(...((await this.#ask(['read', offsets.slice(pieces.length)])) as Buffer[]));
    }
    const messages: StoredMessage[] = [];
    for (let i = 0, at = 0; i < rows.length; i++) {
      const { length } = rows[i]![0];
      if (isRepeat(i)) messages.push(messages[i - 1]!);
      else if (length === 1) messages.push(pieces[at++]!);
      else {
        const own = pieces.slice(at, at + length);
        at += length;
        // Join pieces from another node now, so that separate reads of the same message share their memory.
        messages.push(isRemote ? joinPieces(own) : own);
      }
    }
    if (isRemote) this.#copied.add(messages);
    return messages;
  }

  /** Whether a result of `read` came from another node, and so takes memory. */
  areCopies(messages: StoredMessage[]): messages is Buffer[] {
    return this.#copied.has(messages);
  }

  get #local(): RunningMachine<ShardMachine> | undefined {
    const { local } = this.#handle;
    if (local === undefined || local.isLeading) return local;
    const { inSyncReplicas } = this.#node.partition(SHARD_TOPIC, this.#index);
    return inSyncReplicas.includes(this.#node.options.nodeId) ? local : undefined;
  }

  async #ask(request: Request): Promise<Response> {
    const { leader } = this.#handle;
    if (leader === 0) throw new VarveError('NOT_LEADER', `${SHARD_TOPIC}-${this.#index} has no leader`);
    return this.#channel.request(leader, request);
  }

  async #serve(request: Request): Promise<Response> {
    this.#lifetime.check();
    const running = this.#handle.local;
    if (!running?.isLeading) {
      throw new VarveError(
        'NOT_LEADER',
        `node ${this.#node.options.nodeId} does not lead ${SHARD_TOPIC}-${this.#index}`,
      );
    }
    if (request[0] === 'feed') return this.#poll(running, request[1]);
    if (request[0] === 'scan') return this.#pollScan(running, request[1]);
    let bytes = 0;
    return (await running.readBodies(request[1])).filter(({ length }) => {
      bytes += length;
      return bytes <= READ_BYTES;
    });
  }

  async #pollScan({ machine }: RunningMachine<ShardMachine>, position: ScanPosition): Promise<MessageRow[]> {
    const rows = machine.scan(position);
    if (rows.length > 0) return rows;
    await this.#lifetime.wait(POLL_MS, machine.scanSignal(position.queue));
    return machine.scan(position);
  }

  async #poll({ machine }: RunningMachine<ShardMachine>, position: FeedPosition): Promise<FeedPage> {
    const page = machine.feed(position);
    if (page === 'ended' || page.after > position.after) return page;
    await this.#lifetime.wait(POLL_MS, machine.delivered);
    return machine.feed(position);
  }
}
