/**
 * Returns waiting dead letters to the outbox once they have a target. It asks the routers again after each topology
 * change, and periodically. While dead letters wait for room, it also makes a brief pass every second, which ends at
 * the first page that finds no room. Dead letters that must keep waiting cost no write.
 */
import type { RunningMachine } from '../../main.js';
import type { Topology } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import type { LetterMover } from './dead-letters.js';
import type { MessageRef } from '../shard/message-ref.js';
import type { QueueState } from '../shard/queue-state.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import type { Shard } from '../sessions/shards.js';
import type { TargetRoom } from './target-room.js';

const PAGE = { messages: 256, bytes: 4 * 1024 * 1024 };
const AGAIN_MS = 30_000;
const ROOM_MS = 500;
/** After a pass over the waiting dead letters, the next starts no sooner than this many times its duration. */
const REST = 5;

/** One pass over the dead letters that were waiting in a queue when the pass began. */
interface Pass {
  /** The topology's change count when the pass began. */
  readonly changes: number;
  readonly began: number;
  /** The number of the last dead letter checked so far, and of the last one that the pass will check. */
  after: number;
  end: number;
  busyMs: number;
  /** Free room in the target queues. It is not measured again, since returned letters may still be in transit. */
  room: TargetRoom;
  /** When a dead letter last found its target full; undefined if none has since the pass last restarted. */
  fullAt: number | undefined;
  isBrief: boolean;
}

export class WaitingLetters {
  readonly #shard: Shard;
  readonly #mover: LetterMover;
  readonly #lifetime: Lifetime;
  readonly #passes = new WeakMap<QueueState, Pass>();
  #changes = 0;

  constructor(shard: Shard, mover: LetterMover, topology: Topology, lifetime: Lifetime) {
    this.#shard = shard;
    this.#mover = mover;
    this.#lifetime = lifetime;
    topology.watch(() => this.#changes++);
  }

  /** The queues whose waiting dead letters are due for a check. */
  next({ state }: ShardMachine): QueueState[] {
    const now = this.#lifetime.environment.monotonic();
    const due: QueueState[] = [];
    for (const queue of state.queues.values()) {
      if (queue.waiting.length === 0) continue;
      const end = queue.waiting.blocks.at(-1)!.lastSeq;
      let pass = this.#passes.get(queue);
      if (pass === undefined || (pass.after >= pass.end && this.#isStale(pass, now))) {
        const room = this.#mover.newRoom();
        pass = {
          changes: this.#changes,
          began: now,
          after: 0,
          end,
          busyMs: 0,
          room,
          fullAt: undefined,
          isBrief: false,
        };
        this.#passes.set(queue, pass);
      } else if (pass.after >= pass.end && now - (pass.fullAt ?? now) >= ROOM_MS) {
        Object.assign(pass, { after: 0, isBrief: true, fullAt: undefined, room: this.#mover.newRoom() });
      } else if (pass.after >= pass.end && pass.changes === this.#changes && end > pass.end) {
        Object.assign(pass, { end, room: this.#mover.newRoom() });
      }
      if (pass.after < pass.end) due.push(queue);
    }
    return due;
  }

  /** Checks the next page of each queue's waiting dead letters. */
  async look(queues: readonly QueueState[], running: RunningMachine<ShardMachine>): Promise<void> {
    const { environment } = this.#lifetime;
    for (const state of queues) {
      const pass = this.#passes.get(state)!;
      const began = environment.monotonic();
      const letters = firstAfter(state, pass.after);
      const end = letters.at(-1)?.seq ?? pass.end;
      const { refusals } = pass.room;
      const numbers = await this.#mover.routable(state.queue, letters, pass.room, running);
      if (numbers.length > 0) await this.#shard.session.submit<'retry'>(['retry', state.queue.id, numbers]);
      await this.#lifetime.wait(0);
      const now = environment.monotonic();
      const lacksRoom = pass.room.refusals > refusals;
      if (lacksRoom) pass.fullAt = now;
      pass.after = pass.isBrief && lacksRoom && numbers.length === 0 ? Math.max(end, pass.end) : end;
      if (!pass.isBrief) pass.busyMs += now - began;
      if (pass.after >= pass.end) pass.isBrief = false;
    }
  }

  #isStale({ changes, began, busyMs }: Pass, now: number): boolean {
    return now - began >= Math.max(REST * busyMs, changes === this.#changes ? AGAIN_MS : 0);
  }
}

function firstAfter({ waiting }: QueueState, after: number): MessageRef[] {
  const letters: MessageRef[] = [];
  let bytes = 0;
  for (const letter of waiting.after(after)) {
    bytes += letter.size;
    if (letters.push(letter) >= PAGE.messages || bytes >= PAGE.bytes) break;
  }
  return letters;
}
