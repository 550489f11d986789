/** This node's way to each shard. */
import { BROKER_SAFETY_LEVEL, type MachineHandle, type Node } from '../main.js';
import { idOf, invalid } from './contract/arguments.js';
import { hashOf, shardOf } from './shard/shard-commands.js';
import type { ShardMachine } from './shard/shard-machine.js';
import { SHARD_TOPIC, ShardReader } from './shard-reader.js';
import { ShardSession } from './shard-session.js';
import type { Queue } from './contract/types.js';
import type { Lifetime } from './contract/waiting.js';

export class Shard {
  readonly index: number;
  readonly handle: MachineHandle<ShardMachine>;
  readonly reader: ShardReader;
  /** The last one that was opened. */
  lastSession: ShardSession | undefined;
  /** Every node knows the commands of version 2. */
  readonly isUpgraded: () => boolean;
  readonly #lifetime: Lifetime;
  readonly #onError: (error: Error) => void;

  constructor(node: Node, index: number, lifetime: Lifetime, onError: (error: Error) => void) {
    this.index = index;
    this.handle = node.machine(SHARD_TOPIC, index);
    this.reader = new ShardReader(node, index, lifetime);
    this.isUpgraded = () => node.cluster.view.featureLevel >= BROKER_SAFETY_LEVEL;
    this.#lifetime = lifetime;
    this.#onError = onError;
  }

  /** Opens one if there is none. @throws VarveError CLOSED */
  get session(): ShardSession {
    if (this.lastSession === undefined || this.lastSession.isEnded) {
      this.#lifetime.check();
      this.lastSession = new ShardSession(this.handle, this.reader, this.#lifetime, this.#onError, this.isUpgraded);
    }
    return this.lastSession;
  }
}

export class Shards {
  readonly all: readonly Shard[];

  constructor(all: readonly Shard[]) {
    this.all = all;
  }

  forName(name: string): Shard {
    return this.all[hashOf(name) % this.all.length]!;
  }

  /** @throws VarveError INVALID_ARGUMENT */
  of(queue: Queue): Shard {
    const shard = this.all[shardOf(idOf(queue))];
    if (shard === undefined) throw invalid('queue', queue, 'a queue of this cluster');
    return shard;
  }

  /** The ids of the queues in each shard, each once. @throws VarveError INVALID_ARGUMENT */
  group(queues: readonly Queue[]): (readonly [Shard, number[]])[] {
    if (!Array.isArray(queues)) throw invalid('queues', queues, 'an array');
    const groups = new Map<Shard, Set<number>>();
    for (const queue of queues) {
      const shard = this.of(queue);
      groups.set(shard, (groups.get(shard) ?? new Set<number>()).add(queue.id));
    }
    return Array.from(groups, ([shard, ids]) => [shard, [...ids]]);
  }
}
