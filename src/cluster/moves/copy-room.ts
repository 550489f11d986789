/**
 * The account of room, which keeps moves from filling a disk. A leader asks the receiver before a copy begins, and while it runs. The
 * receiver's room is what its disk can spare, less what the moves ahead in the controller's table have yet to write. So a repair takes
 * the room of less urgent copies. A node that cannot tell its free space passes.
 *
 * Moves to other nodes on the same disk count in full, since their progress is unknown here. A copy that has begun ignores those of its
 * own priority, which were counted when it began: what they have written since would count twice, and end a copy that fits.
 *
 * Without a controller, the table lacks the requests or their sizes. The receiver then also counts the copies
 * that it has approved.
 */
import { AMPLE_FREE, lackOfRoom, roomOn } from '../../controller/balance/room.js';
import { type Place, PRIORITIES, partitionKey } from '../../controller/moves.js';
import { nodesOnDisk } from '../../controller/colocation.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeId } from '../../raft/types.js';
import type { Connection } from '../../rpc/connection.js';
import { type Frame, unpackHeader } from '../../rpc/frame.js';
import { FrameType } from '../../rpc/protocol.js';
import type { Obstacle } from './obstacle.js';
import { catchUp, type MoveParts } from './parts.js';

const ANSWER_MS = 3000;
/** A smaller copy is not checked, as a new partition is not. */
const CHECKED_BYTES = 64 * 1024;
/** An approval lapses after this long without a new check or progress. */
const LAPSE_MS = 30_000;

type Copy = Place & { readonly sizeBytes: number };

export class CopyRoom {
  readonly #parts: MoveParts;
  readonly #approved = new Map<string, Copy & { owed: number; at: number }>();

  constructor(parts: MoveParts) {
    this.#parts = parts;
  }

  /** Why a copy does not fit on one of these nodes; empty if it fits on all. */
  async lackOn(nodes: readonly NodeId[], copy: Copy, leavesAmple = false): Promise<string> {
    return (await this.obstacleOn(nodes, copy, leavesAmple))?.message ?? '';
  }

  /**
   * The first of these nodes on which a copy does not fit.
   * @param leavesAmple whether the copy must leave `AMPLE_FREE` of each disk free
   */
  async obstacleOn(
    nodes: readonly NodeId[],
    { topicId, partition, sizeBytes }: Copy,
    leavesAmple = false,
  ): Promise<Extract<Obstacle, { kind: 'no-room' }> | undefined> {
    if (sizeBytes < CHECKED_BYTES) return undefined;
    const lacks = nodes.map(async (node) => {
      if (node === this.#parts.self.id) return this.#lackHere({ topicId, partition, sizeBytes }, leavesAmple);
      const link = this.#parts.links.get(node);
      if (link === undefined) return '';
      const [lack] = await link
        .ask(FrameType.ReserveRoom, [topicId, partition, sizeBytes, leavesAmple], ANSWER_MS)
        .catch(() => []);
      return typeof lack === 'string' ? lack : '';
    });
    const messages = await Promise.all(lacks);
    const at = messages.findIndex((message) => message !== '');
    return at < 0 ? undefined : { kind: 'no-room', node: nodes[at]!, message: messages[at]! };
  }

  /** @throws VarveError CHANGE_FAILED if one of the nodes lacks room */
  async require(nodes: readonly NodeId[], copy: Copy & { readonly topic: string }): Promise<void> {
    const lack = await this.lackOn(nodes, copy);
    if (lack !== '')
      throw new VarveError('CHANGE_FAILED', `${lack}, or choose another node for ${copy.topic}-${copy.partition}`);
  }

  /** Answers a peer's request. @returns false for a frame of another type */
  onFrame({ type, header, correlationId }: Frame, connection: Connection): boolean {
    if (type !== FrameType.ReserveRoom) return false;
    const [topicId, partition, sizeBytes, leavesAmple] = unpackHeader(header);
    if (typeof topicId !== 'string' || typeof partition !== 'number' || typeof sizeBytes !== 'number')
      throw new VarveError('PROTOCOL_ERROR', 'malformed request for room');
    this.#lackHere({ topicId, partition, sizeBytes }, leavesAmple === true)
      .then((lack) => connection.reply(FrameType.ReserveRoomReply, correlationId, [lack]))
      .catch(this.#parts.onFatal);
    return true;
  }

  async #lackHere(copy: Copy, leavesAmple: boolean): Promise<string> {
    const { controller, environment, self, store } = this.#parts;
    const isCurrent = await catchUp(this.#parts);
    const disk = await store.freeSpace().catch(() => null);
    if (disk === null) return '';
    const [key, at, owed] = [partitionKey(copy), environment.monotonic(), this.#owed(copy, copy.sizeBytes)];
    const incoming = controller.state.moves.all.filter(({ receivers }) => receivers.includes(self.id));
    const isInTable = isCurrent || incoming.some((move) => move.bytes && partitionKey(move) === key);
    this.#approved.delete(key);
    let room = roomOn(disk, leavesAmple ? AMPLE_FREE : 0) - (isInTable ? 0 : this.#approvedBytes(at));
    for (const move of incoming) {
      if (move.topicId === copy.topicId && move.partition === copy.partition) break;
      if (!move.obstacle) room -= this.#owed(move, move.bytes);
    }
    room -= this.#bytesForSameDisk(key, owed < copy.sizeBytes);
    const lack = lackOfRoom(self.id, owed, Math.max(0, room));
    if (lack === '' && !isInTable) this.#approved.set(key, { ...copy, owed, at });
    return lack;
  }

  /** The size of the moves ahead of a partition's that go to other nodes on this disk. */
  #bytesForSameDisk(key: string, hasBegun: boolean): number {
    const { controller, self } = this.#parts;
    const others = nodesOnDisk(controller.state.nodes, self.id).filter((id) => id !== self.id);
    if (others.length === 0) return 0;
    const { all } = controller.state.moves;
    const own = all.find((move) => partitionKey(move) === key);
    let bytes = 0;
    for (const move of all) {
      if (move === own || (hasBegun && own && PRIORITIES[move.reason] === PRIORITIES[own.reason])) break;
      if (!move.obstacle) bytes += (move.bytes ?? 0) * move.receivers.filter((id) => others.includes(id)).length;
    }
    return bytes;
  }

  /** What the approved copies have yet to write. Forgets those that have ended or stopped. */
  #approvedBytes(now: number): number {
    let bytes = 0;
    for (const [key, copy] of this.#approved) {
      const owed = this.#owed(copy, copy.sizeBytes);
      if (owed < copy.owed) Object.assign(copy, { owed, at: now });
      if (owed === 0 || now - copy.at > LAPSE_MS) this.#approved.delete(key);
      else bytes += owed;
    }
    return bytes;
  }

  #owed({ topicId, partition }: Place, bytes = 0): number {
    return Math.max(0, bytes - (this.#parts.partitions.find(topicId, partition)?.log.sizeBytes ?? 0));
  }
}
