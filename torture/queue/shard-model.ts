/**
 * Applies a shard's commands to the model queues. The model asks the engine only which message a delivery number
 * refers to, and decides everything else itself.
 */
import type { Entry } from '../../src/main.js';
import {
  CHUNK_BYTES,
  CREDIT_BYTES,
  type Envelope,
  MAX_SHARDS,
  type Outcome,
  type PublishAnswer,
  type Settlement,
  type ShardCommand,
} from '../../src/queue/shard/shard-commands.js';
import type { RemoteClient } from '../../src/queue/main.js';
import { reasonOf } from '../../src/queue/shard/letter-outbox.js';
import type { ShardState } from '../../src/queue/shard/shard-state.js';
import type { WorkerStep } from '../../src/queue/shard/worker-sessions.js';
import { type ModelConsumer, type ModelMessage, ModelQueue, type Origin } from './queue-model.js';

/** The model's answer to a command; undefined if it predicts none. */
export type Answer = PublishAnswer | number | undefined;

interface Published {
  readonly queues: readonly number[];
  readonly envelope: Envelope;
  readonly offset: number;
  readonly size: number;
}

interface Settled {
  readonly queue: ModelQueue;
  readonly message: ModelMessage;
  readonly outcome: Outcome;
  readonly isExcused: boolean | undefined;
}

export class ShardModel {
  readonly queues = new Map<number, ModelQueue>();
  readonly #index: number;
  readonly #ids = new Map<string, number>();
  readonly #moved = new Set<string>();
  readonly #staged = new Map<number, Published[]>();
  readonly #copies = new Map<number, Map<number, number>>();
  readonly #prepared = new Map<string, { readonly published: Published[]; readonly settled: Settled[] }>();
  readonly #committed = new Set<string>();
  /** The sessions of clients' workers, by key. */
  readonly #workers = new Map<string, number>();
  #queueCount = 0;
  #now = 0;
  #version = 1;
  #origin: Origin = { now: 0, version: 1, session: undefined };

  constructor(index: number) {
    this.#index = index;
  }

  advance(now: number, version: number): void {
    this.#version = version;
    this.#now = now;
    for (const id of this.#workers.values()) this.#makeWorkers(`${id}/`);
    for (const [id, queue] of this.queues) {
      const isUsed = queue.consumers.length > 0 || (version >= 5 && queue.held.length > 0);
      const { usedAt } = queue;
      const isUnused = !isUsed && (now >= usedAt + (queue.settings.expiresMs ?? Infinity) || now >= queue.deleteAt);
      if (isUnused) this.queues.delete(id);
      else queue.advance(now);
    }
  }

  endSession(session: number): void {
    for (const [id, queue] of this.queues) {
      for (const message of queue.held) {
        if (message.holder!.startsWith(`${session}/`) && !message.isPinned)
          queue.settle(message, message.client === undefined ? 'release' : 'interrupted', this.#now);
      }
      this.#cancel(
        id,
        ({ holder }) => holder.startsWith(`${session}/`),
        ({ client }) => client !== undefined,
      );
      for (const consumer of queue.consumers) consumer.awaited &&= consumer.awaited.filter((each) => each !== session);
      if (queue.ownerSession === session) this.queues.delete(id);
    }
    this.#deliver();
  }

  /** @param engine the real state before it has applied the command @returns the answer, for commands that answer true, false or a ticket */
  apply(command: ShardCommand, entry: Entry, engine: ShardState): Answer {
    if (command[0] === 'worker') return void this.#stepWorker(command[1], command[2], entry, engine);
    this.#origin = { now: this.#now, version: entry.version, session: entry.session!.id };
    this.#waiting(command, engine);
    const answer = this.#publishing(command, entry, engine);
    this.#consuming(command, entry.session!.id, engine);
    this.#managing(command, entry);
    this.#deliver();
    return answer;
  }

  /** @param prefix of the consumers' names */
  #makeWorkers(prefix: string, isWhole = false): void {
    for (const queue of this.queues.values())
      for (const consumer of queue.consumers)
        if (isWhole ? consumer.holder === prefix : consumer.holder.startsWith(prefix)) consumer.isWorker = queue.mark();
  }

  #stepWorker(key: string, step: WorkerStep, entry: Entry, engine: ShardState): void {
    if (step[0] === 'open' && !this.#workers.has(key)) this.#workers.set(key, entry.offset);
    const id = this.#workers.get(key);
    if (id === undefined || step[0] === 'open') return;
    const inSession = { ...entry, body: entry.body, session: { id } } as Entry;
    const consumers = [...this.queues.values()]
      .flatMap((queue) => queue.consumers)
      .filter(({ holder }) => holder.startsWith(`${id}/`));
    if (step[0] === 'deny') return void this.apply(['cancel', step[1], step[2]], inSession, engine);
    if (step[0] === 'run') {
      const [, command] = step;
      const isRepeat = command[0] === 'consume' && consumers.some(({ holder }) => holder === `${id}/${command[2]}`);
      const asWorker =
        command[0] === 'consume' && ([command[0], command[1], command[2], { ...command[3], isWorker: true }] as const);
      return void (isRepeat || this.apply(asWorker || command, inSession, engine));
    }
    for (const consumer of consumers) consumer.isAway = step[0] !== 'back';
    const unsent = step[0] === 'back' ? [] : Array.from(engine.holds.values(step[1] + 1), ({ number }) => number);
    this.#settle(this.#held([['unseen', unsent]], id, engine));
    if (step[0] !== 'end') return;
    this.#workers.delete(key);
    this.endSession(id);
  }

  #publishing(command: ShardCommand, { offset, body, session }: Entry, engine: ShardState): Answer {
    const staged = this.#staged.get(session!.id) ?? [];
    if (command[0] === 'publish' || command[0] === 'move' || command[0] === 'stage') {
      const [, queues, envelope] = command;
      const published = { queues, envelope, offset, size: envelope[0] * CHUNK_BYTES + body!.length };
      if (command[0] === 'publish' && command[5] !== undefined && this.#version >= 7) {
        const digest = command[5];
        const answers = queues.map((id) =>
          this.queues.get(id)?.publishJob(offset, published.size, envelope, this.#origin, digest),
        );
        return (
          (['QUEUE_FULL', 'DUPLICATE_ID', false, 'duplicate'] as const).find((each) => answers.includes(each)) ?? true
        );
      }
      if (command[0] === 'publish') {
        const repeated = command[4] ? queues.filter((id) => this.queues.get(id)?.isDuplicate(envelope, this.#now)) : [];
        const isAccepted = this.#publish(published, false);
        for (const id of repeated)
          if (envelope[7]) this.queues.get(id)!.refuse(envelope[7], envelope[8] ?? 0, this.#origin);
        return isAccepted && repeated.length > 0 ? 'duplicate' : isAccepted;
      }
      if (command[0] === 'stage') return void this.#staged.set(session!.id, [...staged, published]);
      if (command[6]) for (const id of queues) this.queues.get(id)?.mark();
      if (this.#origin.version >= 2 && command[4] && !queues.some((id) => this.queues.has(id))) return 'UNKNOWN_QUEUE';
      const key = `${command[3][0]}/${command[3][1]}`;
      const isLimited = this.#origin.version >= 2 && command[5];
      if (this.#moved.has(key)) return true;
      if (isLimited && command[4] && queues.some((id) => this.queues.get(id)?.lacksRoom(envelope[1])))
        return 'QUEUE_FULL';
      this.#publish(published, !isLimited || command[4] === true);
      this.#moved.add(key);
      return true;
    }
    if (command[0] === 'refuse')
      for (const id of command[1]) this.queues.get(id)?.refuse(command[2], command[3], this.#origin);
    if (command[0] === 'deposit') {
      const [chunks, bodySize, priority = 0, ttlMs = null, delayMs = 0, group = 0] = command[2];
      const envelope = [chunks, bodySize, priority, ttlMs, delayMs, group] as const;
      this.#publish({ queues: [command[1]], envelope, offset, size: chunks * CHUNK_BYTES + body!.length }, true);
      return this.queues.get(command[1])?.seq;
    }
    if (command[0] === 'removeJob') return this.queues.get(command[1])?.removeJob(command[2]);
    if (command[0] === 'redeem') return this.queues.get(command[1])?.redeem(command[2], command[3], this.#now);
    if (command[0] === 'prepare') {
      const [, id, shards, _staged, settlements] = command;
      const settled = this.#held(settlements, session!.id, engine);
      this.#staged.delete(session!.id);
      if (settled.length < settlements.flatMap(([, numbers]) => numbers).length || this.#isFull(staged)) return false;
      for (const { message } of settled) message.isPinned = true;
      this.#prepared.set(id, { published: staged, settled });
      return shards.length > 1 || this.#decide(id, true);
    }
    if (command[0] === 'decide') return this.#decide(command[1], command[2]);
    if (command[0] === 'finish') {
      this.#decide(command[1], command[2]);
      this.#committed.delete(command[1]);
    }
    return undefined;
  }

  /** Applies the commands that defer or retry dead letters. Like delivery numbers, their numbers come from the engine. */
  #waiting(command: ShardCommand, engine: ShardState): void {
    if (command[0] !== 'defer' && command[0] !== 'retry') return;
    const queue = this.queues.get(command[1]);
    if (queue === undefined) return;
    if (command[0] === 'retry') {
      const retried = queue.waiting.filter(({ number }) => command[2].includes(number));
      queue.waiting = queue.waiting.filter((letter) => !retried.includes(letter));
      queue.deadLetters.push(...retried.map(({ offset, reason }) => `${offset} ${reason}`));
      return;
    }
    for (const letter of engine.outbox.sources.get(command[1])?.letters ?? []) {
      const { seq: number, offset, bodySize } = letter;
      if (number <= command[2] && command[3].includes(number))
        queue.waiting.push({ number, offset, bodySize, reason: reasonOf(letter) });
    }
  }

  #consuming(command: ShardCommand, session: number, engine: ShardState): void {
    const now = this.#now;
    if (command[0] === 'settle') this.#settle(this.#held(command[1], session, engine));
    if (command[0] === 'get') {
      const [, queue, consumer, place, client] = command;
      const message = this.#use(queue)?.take(`${session}/${consumer}`, now, place);
      if (message !== undefined) Object.assign(message, { client, isHandedOver: client !== undefined });
    }
    if (command[0] === 'work') this.#makeWorkers(`${session}/${command[1]}`, true);
    if (command[0] === 'takeOver') this.#takeOver(command[1], command[2]);
    if (command[0] === 'consume') {
      const consumers = this.queues.get(command[1])?.consumers;
      const added = { ...command[3], holder: `${session}/${command[2]}`, spent: 0 };
      if (consumers?.every(({ isExclusive }) => !isExclusive && !added.isExclusive)) {
        const { settings, sticky } = this.queues.get(command[1])!;
        const takesOver = settings.singleActiveConsumer && added.isSingle && this.#origin.version >= 2;
        const lower = takesOver ? consumers.findIndex(({ priority }) => priority < added.priority) : -1;
        consumers.splice(lower < 0 ? consumers.length : lower, 0, added);
        if (added.isSingle) sticky.clear();
        if (added.isWorker) added.isWorker = this.queues.get(command[1])!.mark();
        this.queues.get(command[1])!.deleteAt = Infinity;
      }
    }
    if (
      command[0] !== 'flow' &&
      command[0] !== 'cancel' &&
      command[0] !== 'select' &&
      command[0] !== 'yield' &&
      command[0] !== 'resume'
    )
      return;
    for (const [id, queue] of this.queues) {
      const consumer = queue.consumers.find(({ holder }) => holder === `${session}/${command[1]}`);
      if (consumer === undefined) continue;
      if (command[0] === 'flow') {
        Object.assign(consumer, { prefetch: command[2], limit: command[3] });
        continue;
      }
      if (command[0] === 'resume') {
        Object.assign(consumer, { hasYielded: false, awaited: [] });
        continue;
      }
      if (command[0] === 'select') {
        const checked = queue.ready.filter(({ priority, seq }) => priority === command[2] && command[3].includes(seq));
        for (const { seq, verdicts } of checked) verdicts.set(consumer.holder, command[4].includes(seq));
        continue;
      }
      const isInterrupted = command[0] === 'cancel' && command[4] === true;
      const unseen = Array.from(engine.holds.values(), ({ number }) => number).filter((number) => number > command[2]);
      for (const { message } of this.#held([['ack', unseen]], session, engine)) {
        if (message.holder !== consumer.holder) continue;
        if (isInterrupted) queue.spare(message);
        queue.settle(message, 'unseen', now);
        consumer.spent -= 1 + Math.floor(message.size / CREDIT_BYTES);
      }
      if (command[0] === 'cancel' && command[3])
        for (const message of queue.held) if (message.holder === consumer.holder) message.isHandedOver = true;
      if (command[0] === 'yield') consumer.hasYielded = true;
      else
        this.#cancel(
          id,
          (each) => each === consumer,
          () => isInterrupted,
        );
    }
  }

  #takeOver(id: number, successor: RemoteClient): void {
    const queue = this.queues.get(id);
    if (queue === undefined) return;
    const isEarlier = ({ client }: { readonly client?: RemoteClient | undefined }): boolean =>
      client?.id === successor.id && client.connection < successor.connection;
    for (const message of queue.held)
      if (isEarlier(message) && !message.isPinned) queue.settle(message, 'interrupted', this.#now);
    this.#cancel(id, isEarlier, () => true);
  }

  #managing(command: ShardCommand, { offset, session }: Entry): void {
    const copies = this.#copies.get(session!.id) ?? new Map<number, number>();
    if (command[0] === 'declare' && this.#use(this.#ids.get(command[1]) ?? -1) === undefined) {
      const id = ++this.#queueCount * MAX_SHARDS + this.#index;
      this.#ids.set(command[1], id);
      this.queues.set(
        id,
        new ModelQueue(command[2], command[3] === undefined ? undefined : session!.id, this.#now, () => this.#version),
      );
    }
    if (command[0] === 'declare') this.queues.get(this.#ids.get(command[1])!)!.revise(command[2]);
    if (command[0] === 'touch') this.#use(command[1]);
    if (command[0] === 'copy') this.#copies.set(session!.id, copies.set(command[1], offset));
    if (command[0] === 'relocate') {
      if (command[1] !== undefined) throw new Error('the model has no blocks, so it cannot follow a partial relocate');
      for (const message of [...this.queues.values()].flatMap(({ messages, waiting }) => [...messages, ...waiting])) {
        message.offset = copies.get(message.offset) ?? message.offset;
      }
      copies.clear();
    }
    if (command[0] !== 'purge' && command[0] !== 'delete' && command[0] !== 'adopt') return;
    const queue = this.queues.get(command[1]);
    if (queue === undefined) return;
    if (command[0] === 'adopt') {
      const [, , adopter, adopterConnection] = command;
      if (queue.ownerSession !== undefined && adopterConnection >= queue.adopterConnection)
        Object.assign(queue, { ownerSession: session!.id, adopter, adopterConnection });
      return;
    }
    if (command[0] === 'purge') Object.assign(queue, { messages: queue.held, waiting: [] });
    else if (
      (command[4] === undefined || queue.adopter === undefined || queue.adopter === command[4]) &&
      !(command[2] && queue.consumers.length > 0) &&
      !(command[3] && queue.messages.length + queue.waiting.length > queue.held.length)
    ) {
      this.queues.delete(command[1]);
    }
  }

  #use(id: number): ModelQueue | undefined {
    const queue = this.queues.get(id);
    if (queue !== undefined) queue.usedAt = this.#now;
    return queue;
  }

  #cancel(
    id: number,
    isCancelled: (consumer: ModelConsumer) => boolean,
    mayReturn: (consumer: ModelConsumer) => boolean,
  ): void {
    const queue = this.queues.get(id)!;
    const cancelled = queue.consumers.filter(isCancelled);
    if (cancelled.length === 0) return;
    queue.consumers = queue.consumers.filter((consumer) => !isCancelled(consumer));
    queue.usedAt = this.#now;
    if (!queue.settings.autoDelete || queue.consumers.length > 0) return;
    if (cancelled.some(mayReturn)) queue.deleteAt = this.#now + 10_000;
    else this.queues.delete(id);
  }

  #publish({ queues, envelope, offset, size }: Published, force: boolean): boolean {
    return queues
      .map((id) => this.queues.get(id)?.publish(offset, size, envelope, this.#origin, force) ?? true)
      .every(Boolean);
  }

  #isFull(published: readonly Published[]): boolean {
    return [...this.queues].some(([id, queue]) => {
      const sizes = published.filter(({ queues }) => queues.includes(id)).map(({ envelope }) => envelope[1]);
      const bytes = sizes.reduce((sum, size) => sum + size, 0);
      return sizes.length > 0 && queue.refuses(sizes.length, bytes);
    });
  }

  #decide(id: string, commit: boolean): boolean {
    const prepared = this.#prepared.get(id);
    if (prepared === undefined) return this.#committed.has(id);
    this.#prepared.delete(id);
    this.#settle(prepared.settled.map((each) => (commit ? each : { ...each, outcome: 'release' })));
    if (!commit) return false;
    for (const published of prepared.published) this.#publish(published, true);
    this.#committed.add(id);
    return true;
  }

  /** The deliveries that the session holds and may settle. */
  #held(settlements: readonly Settlement[], session: number, engine: ShardState): Settled[] {
    return settlements.flatMap(([outcome, numbers, isExcused]) =>
      numbers.flatMap((number) => {
        const hold = engine.holds.get(number);
        const queue = hold && this.queues.get(hold.queue.queue.id);
        const message = queue?.held.find(({ offset }) => offset === hold!.message.offset);
        return message?.holder?.startsWith(`${session}/`) && !message.isPinned
          ? [{ queue: queue!, message, outcome, isExcused }]
          : [];
      }),
    );
  }

  #settle(settled: readonly Settled[]): void {
    for (const { queue, message, outcome, isExcused } of settled) {
      if (message.holder !== undefined && [...this.queues.values()].includes(queue))
        queue.settle(message, outcome, this.#now, isExcused);
    }
    this.#deliver();
  }

  #deliver(): void {
    for (const queue of this.queues.values()) queue.deliver(this.#now);
  }
}
