/**
 * Compares a queue shard's real state machine with the model. The first replica to apply an entry also applies it to
 * the model, and both must agree on every message. Every later replica must match the first, whichever snapshot it
 * began with.
 */
import assert from 'node:assert/strict';
import type { Entry, SessionInfo } from '../../src/main.js';
import type { MessageRef } from '../../src/queue/shard/message-ref.js';
import { reasonOf } from '../../src/queue/shard/letter-outbox.js';
import { unchecked } from '../../src/queue/shard/selection.js';
import { hashOf, type ShardCommand } from '../../src/queue/shard/shard-commands.js';
import { ShardMachine } from '../../src/queue/shard/shard-machine.js';
import { type Answer, ShardModel } from './shard-model.js';

/** The reference model and the expected state hashes, shared by all replicas of one shard. */
export class ShardOracle {
  readonly model: ShardModel;
  /** Hashes of the first replica's state after each step. */
  readonly hashes = new Map<string, number>();
  readonly commands: Record<string, number> = {};
  readonly index: number;

  constructor(index: number) {
    this.index = index;
    this.model = new ShardModel(index);
  }
}

const brief = ({
  offset,
  failures,
  interruptions,
}: Pick<MessageRef, 'offset' | 'failures' | 'interruptions'>): string => `${offset}:${failures}+${interruptions}`;

export class ModelledShard extends ShardMachine {
  readonly #oracle: ShardOracle;

  constructor(oracle: ShardOracle, reclaimBytes: number) {
    super(oracle.index, reclaimBytes);
    this.#oracle = oracle;
  }

  override apply(command: ShardCommand, entry: Entry): unknown {
    const { model, commands } = this.#oracle;
    let expected: Answer;
    let answer: unknown;
    this.#step(`${entry.offset} ${command[0]}`, entry, {
      model: () => {
        commands[command[0]] = (commands[command[0]] ?? 0) + 1;
        expected = model.apply(command, entry, this.state);
      },
      engine: () => {
        answer = super.apply(command, entry);
      },
    });
    if (expected !== undefined) assert.equal(answer, expected, `the answer to ${command[0]} at offset ${entry.offset}`);
    return answer;
  }

  override wake(entry: Entry): void {
    this.#step(`${entry.offset} wake`, entry, { model: () => {}, engine: () => super.wake(entry) });
  }

  override sessionEnded(session: SessionInfo, entry: Entry): void {
    this.#step(`${entry.offset} session end`, entry, {
      model: () => this.#oracle.model.endSession(session.id),
      engine: () => super.sessionEnded(session, entry),
    });
  }

  #step(name: string, { time, version }: Entry, run: { model(): void; engine(): void }): void {
    const { model, hashes } = this.#oracle;
    const first = hashes.get(name);
    const lastLetter = this.state.outbox.last;
    if (first === undefined) {
      model.advance(time, version);
      run.model();
    }
    run.engine();
    const view = JSON.stringify(this.#engineView(lastLetter));
    const expected = first === undefined ? JSON.stringify(this.#modelView()) : view;
    if (view !== expected) throw new Error(`after ${name}, the engine has\n${view}\nand the model\n${expected}`);
    const { last, holds, outbox, transactions, timers } = this.state;
    const numbers = Array.from(holds.values(), ({ number, message }) => [number, message.offset]);
    const sources = Array.from(outbox.sources, ([id, { letters, round }]) => [id, [...letters].map(brief), round]);
    const ids = Array.from(this.state.queues.values(), (queue) => [...queue.ids, ...queue.jobIds.snapshot()]);
    const rest = [last, numbers, sources, ids, [...outbox.arrived.keys()], [...transactions.keys()], timers.due];
    const hash = hashOf(view + JSON.stringify(rest));
    assert.equal(hash, first ?? hash, `replicas differ after ${name}`);
    hashes.set(name, hash);
  }

  #engineView(lastLetter: number): unknown[] {
    const { queues, outbox } = this.state;
    return Array.from(queues, ([id, { lanes, delayed, waiting, holds, consumers }]) => ({
      id,
      ready: lanes.toReversed().flatMap((lane) => [...lane].map(brief)),
      delayed: [...delayed].map(brief),
      waiting: [...waiting].map((letter) => `${letter.offset} ${reasonOf(letter)}`),
      held: Array.from(holds.values(), ({ session, id, message }) => `${brief(message)} ${session}/${id}`).sort(),
      unchecked: consumers
        .flatMap(({ session, id, selection }) =>
          lanes
            .flatMap((lane) => (selection ? [...unchecked(selection, lane.priority, lane, Infinity)] : []))
            .map(({ offset }) => `${offset} ${session}/${id}`),
        )
        .sort(),
      dead: [...(outbox.sources.get(id)?.letters ?? [])]
        .filter(({ seq }) => seq > lastLetter)
        .map((letter) => `${letter.offset} ${reasonOf(letter)}`)
        .sort(),
    }));
  }

  #modelView(): unknown[] {
    return Array.from(this.#oracle.model.queues, ([id, queue]) => ({
      id,
      ready: queue.ready.map(brief),
      delayed: queue.delayed.map(brief),
      waiting: queue.waiting.map(({ offset, reason }) => `${offset} ${reason}`),
      held: queue.held.map((message) => `${brief(message)} ${message.holder}`).sort(),
      unchecked: queue.consumers
        .filter(({ isFiltered }) => isFiltered)
        .flatMap(({ holder }) => queue.unchecked(holder).map(({ offset }) => `${offset} ${holder}`))
        .sort(),
      dead: queue.deadLetters.splice(0).sort(),
    }));
  }
}
