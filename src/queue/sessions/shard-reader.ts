/**
 * Reads a shard's deliveries and messages. A node with an in-sync replica reads locally, so bodies cross the network
 * only once; other nodes ask the leader.
 *
 * In a large cluster most nodes have no replica of a shard, and all of them poll its leader. Such a poll is *patient*: deliveries to
 * other sessions do not end it, and its answer includes the bodies.
 */
import { type Channel, type MachineHandle, type Node, type RunningMachine, VarveError } from '../../main.js';
import type { FeedPosition, MessageRow, ScanPosition } from '../shard/shard-commands.js';
import type { FeedPage, ShardMachine } from '../shard/shard-machine.js';
import { joinPieces, type StoredMessage } from './stored-message.js';
import type { Lifetime, Signal } from '../contract/waiting.js';

export const SHARD_TOPIC = '__queue_shards';
export const SHARD_KIND = 'queue-shard';
const POLL_MS = 1000;
/** The size limit of one response. A single message piece is at most CHUNK_BYTES. */
const READ_BYTES = 3 * 1024 * 1024;
/** A longer page leaves no room for bodies in its response. */
const ROWS_WITH_BODIES = 256;

/** A page of the feed, perhaps with the first pieces of its messages. */
type LoadedPage = 'ended' | (Exclude<FeedPage, 'ended'> & { readonly pieces?: Buffer[] });

type Request =
  | readonly ['feed', FeedPosition, isPatient?: boolean]
  | readonly ['scan', ScanPosition]
  | readonly ['read', offsets: number[]];
type Response = LoadedPage | MessageRow[] | Buffer[];

export class ShardReader {
  readonly #node: Node;
  readonly #index: number;
  readonly #handle: MachineHandle<ShardMachine>;
  readonly #lifetime: Lifetime;
  readonly #channel: Channel<Request, Response>;
  readonly #copied = new WeakSet<object>();
  /** An interrupted poll stays on the leader for up to a second. No other is patient meanwhile, so that they cannot pile up. */
  #hasPatientPoll = false;

  constructor(node: Node, index: number, lifetime: Lifetime) {
    this.#node = node;
    this.#index = index;
    this.#handle = node.machine(SHARD_TOPIC, index);
    this.#lifetime = lifetime;
    this.#channel = node.channel(`queue-shard-${index}`);
    this.#channel.serve((request) => this.#serve(request));
  }

  /**
   * Long-polls for a session's next deliveries.
   * @param interrupt allows a patient poll, and ends that with undefined
   */
  async feed(position: FeedPosition, interrupt?: Signal): Promise<LoadedPage | undefined> {
    const local = this.#local;
    if (local !== undefined) return this.#poll(local, position);
    if (interrupt === undefined || this.#hasPatientPoll) return (await this.#ask(['feed', position])) as FeedPage;
    this.#hasPatientPoll = true;
    return new Promise((resolve, reject) => {
      const onInterrupt = (): void => resolve(undefined);
      const onEnd = (): void => {
        this.#hasPatientPoll = false;
        interrupt.waiters.delete(onInterrupt);
      };
      interrupt.waiters.add(onInterrupt);
      (this.#ask(['feed', position, true]) as Promise<LoadedPage>).finally(onEnd).then(resolve, reject);
    });
  }

  /** Long-polls for messages that a consumer's filter must check. */
  async scan(position: ScanPosition): Promise<MessageRow[]> {
    const local = this.#local;
    return local === undefined
      ? ((await this.#ask(['scan', position])) as MessageRow[])
      : this.#pollScan(local, position);
  }

  /**
   * Reads encoded messages.
   * @param loaded their first pieces, if those came with the rows
   * @throws VarveError OFFSET_OUT_OF_RANGE if one was since settled or copied forward
   */
  async read(rows: readonly MessageRow[], loaded: readonly Buffer[] = []): Promise<StoredMessage[]> {
    const offsets = offsetsOf(rows);
    const local = this.#local;
    const pieces =
      local !== undefined && offsets.every((offset) => offset < local.next) ? await local.readBodies(offsets) : [];
    const isRemote = pieces.length === 0;
    if (isRemote) pieces.push(...loaded);
    while (pieces.length < offsets.length) {
      pieces.push(...((await this.#ask(['read', offsets.slice(pieces.length)])) as Buffer[]));
    }
    const messages: StoredMessage[] = [];
    for (let i = 0, at = 0; i < rows.length; i++) {
      const { length } = offsetsIn(rows[i]!);
      if (isRepeat(rows, i)) messages.push(messages[i - 1]!);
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

  /** Whether an error of `read` is corruption that no other replica can repair. */
  isBeyondRepair(error: unknown): error is VarveError {
    if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') return false;
    return this.#node.cluster.view.topic(SHARD_TOPIC)?.partitions[this.#index]?.replicas.length === 1;
  }

  /**
   * Reads messages on the leader, so that one which is corrupted beyond repair does not fail the others.
   * @param messages the offsets of each message's pieces
   * @returns for each message its pieces, or the error
   */
  async readApart(
    leader: Pick<RunningMachine<ShardMachine>, 'readBodies'>,
    messages: readonly (readonly number[])[],
  ): Promise<(Buffer[] | VarveError)[]> {
    const ifBeyondRepair = (error: unknown): VarveError => {
      if (this.isBeyondRepair(error)) return error;
      throw error;
    };
    const pieces = await leader.readBodies(messages.flat()).catch(ifBeyondRepair);
    const results: (Buffer[] | VarveError)[] = [];
    let at = 0;
    for (const offsets of messages) {
      if (pieces instanceof VarveError) results.push(await leader.readBodies(offsets).catch(ifBeyondRepair));
      else results.push(pieces.slice(at, at + offsets.length));
      at += offsets.length;
    }
    return results;
  }

  /** Whether a result of `read` came from another node, and so takes memory. */
  areCopies(messages: object): messages is Buffer[] {
    return this.#copied.has(messages);
  }

  get #local(): RunningMachine<ShardMachine> | undefined {
    const { local } = this.#handle;
    if (local === undefined || local.isLeading) return local;
    const { inSyncReplicas } = this.#node.partition(SHARD_TOPIC, this.#index);
    return inSyncReplicas.includes(this.#node.options.nodeId) ? local : undefined;
  }

  #ask(request: Request): Promise<Response> {
    return askLeader(this.#channel, this.#handle, this.#index, request);
  }

  async #serve(request: Request): Promise<Response> {
    this.#lifetime.check();
    const running = leadingMachine(this.#node, this.#handle, this.#index);
    if (request[0] === 'feed')
      return request[2] ? this.#pollPatiently(running, request[1]) : this.#poll(running, request[1]);
    if (request[0] === 'scan') return this.#pollScan(running, request[1]);
    return firstPieces(running, request[1]);
  }

  async #pollPatiently(running: RunningMachine<ShardMachine>, position: FeedPosition): Promise<LoadedPage> {
    const { machine } = running;
    const { environment } = this.#node;
    const deadline = environment.monotonic() + POLL_MS;
    let page = machine.feed(position);
    while (page !== 'ended' && page.rows.length === 0) {
      const leftMs = Math.floor(deadline - environment.monotonic());
      if (leftMs <= 0 || this.#lifetime.isClosed) return page;
      await this.#lifetime.wait(leftMs, machine.delivered);
      page = machine.feed({ ...position, after: page.after });
    }
    if (page === 'ended' || page.rows.length > ROWS_WITH_BODIES) return page;
    const messages = page.rows.map(([_number, _consumer, _spent, message]) => message);
    return { ...page, pieces: await firstPieces(running, offsetsOf(messages)) };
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

/** Sends a request to a shard's leader. @throws VarveError NOT_LEADER, or what the channel throws */
export async function askLeader<Question, Answer>(
  channel: Channel<Question, Answer>,
  { leader }: MachineHandle<ShardMachine>,
  index: number,
  request: Question,
): Promise<Answer> {
  if (leader === 0) throw new VarveError('NOT_LEADER', `${SHARD_TOPIC}-${index} has no leader`);
  return channel.request(leader, request);
}

/** @throws VarveError NOT_LEADER unless this node leads the shard */
export function leadingMachine(
  node: Node,
  { local }: MachineHandle<ShardMachine>,
  index: number,
): RunningMachine<ShardMachine> {
  if (local?.isLeading) return local;
  throw new VarveError('NOT_LEADER', `node ${node.options.nodeId} does not lead ${SHARD_TOPIC}-${index}`);
}

/** A message that went to many queues is in consecutive rows, and is read once. */
function isRepeat(rows: readonly MessageRow[], i: number): boolean {
  return i > 0 && offsetsIn(rows[i]!)[0] === offsetsIn(rows[i - 1]!)[0];
}

function offsetsOf(rows: readonly MessageRow[]): number[] {
  const offsets: number[] = [];
  for (let i = 0; i < rows.length; i++)
    if (!isRepeat(rows, i)) for (const offset of offsetsIn(rows[i]!)) offsets.push(offset);
  return offsets;
}

/** As many of these pieces as fit one response. */
async function firstPieces(running: RunningMachine<ShardMachine>, offsets: number[]): Promise<Buffer[]> {
  let bytes = 0;
  return (await running.readBodies(offsets)).filter(({ length }) => {
    bytes += length;
    return bytes <= READ_BYTES;
  });
}

function offsetsIn([pieces]: MessageRow): number[] {
  return pieces;
}
