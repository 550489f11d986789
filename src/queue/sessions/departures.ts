/**
 * Finds out when a node that was frozen or cut off has released the consumers, messages and exclusive queues of clients that disconnected
 * meanwhile. Such a node is reachable again before it has noticed their closed sockets, so it is asked to confirm the release: see
 * lost-connections.ts.
 */
import { whenSocketsRead } from '../../concurrency/change-origin.js';
import type { Channel, Node } from '../../main.js';
import { type Lifetime, Signal } from '../contract/waiting.js';
import type { Owner } from './owner.js';

/** The longest wait for this node's disconnected clients to be released. Without a limit, one shard that is down would prolong it. */
const RELEASE_MS = 10_000;
/** The pause before a node that has not answered is asked again. A change of the cluster ends the pause early. */
const RETRY_MS = 1000;

export class Departures {
  /** The owners of this node's client connections, until they are closed. */
  readonly owners = new Set<Owner>();
  readonly #node: Node;
  readonly #lifetime: Lifetime;
  readonly #channel: Channel<null, void>;
  /** The nodes that were unreachable, and have not yet confirmed that they have released their disconnected clients. */
  readonly #awaited = new Set<number>();
  readonly #nodesChanged = new Signal();

  constructor(node: Node, lifetime: Lifetime) {
    this.#node = node;
    this.#lifetime = lifetime;
    this.#channel = node.channel('queue-departures');
    this.#channel.serve(() => this.whenReleased());
    const unwatch: () => void = node.cluster.watch(() => {
      if (lifetime.isClosed) return unwatch();
      for (const { id, isUp } of node.cluster.view.nodes) if (!isUp) void this.#ask(id);
      this.#nodesChanged.fire();
    });
  }

  /** Treats a node as away if it has been silent for an election timeout. That shows well before the cluster reports the node as down. */
  checkSilence(node: number): void {
    if (this.#channel.silentMs(node) > this.#node.options.electionMs) void this.#ask(node);
  }

  /** Whether a node may still hold something for clients that left while it was away. */
  isAwaited(node: number): boolean {
    return this.#awaited.has(node);
  }

  /** Resolves once this node has released what its disconnected clients held, or after `RELEASE_MS`. */
  async whenReleased(): Promise<void> {
    await whenSocketsRead(this.#node.environment);
    const released = new Signal();
    const waiting = this.#lifetime.wait(RELEASE_MS, released);
    const departed = [...this.owners].filter((owner) => owner.hasLeft);
    void Promise.all(departed.map(({ closed }) => closed)).then(() => released.fire());
    await waiting;
  }

  async #ask(id: number): Promise<void> {
    const { cluster } = this.#node;
    if (this.#awaited.has(id)) return;
    this.#awaited.add(id);
    while (!this.#lifetime.isClosed && cluster.view.nodes.some((each) => each.id === id)) {
      try {
        await this.#channel.request(id, null);
        break;
      } catch {
        await this.#lifetime.wait(RETRY_MS, this.#nodesChanged);
      }
    }
    this.#awaited.delete(id);
  }
}
