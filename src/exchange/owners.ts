/**
 * Finds out whether the connection that owns an exclusive queue is still open, on any node.
 *
 * A client whose node has failed reconnects at once and declares its queues again, seconds before the cluster gives up
 * on that node and deletes them. Celery's worker exits if it is refused then. So such a declaration waits for the
 * deletion.
 */
import type { Channel, Environment, Node } from '../main.js';
import { openQueues, type Queue, type Topology } from '../queue/main.js';
import { SHARD_KIND } from '../queue/sessions/shard-reader.js';
import { declaringNodeOf } from './routing/queue-declaration.js';

const POLL_MS = 50;
/** How long a declaration waits beyond the time for which the cluster keeps a silent node's queues. It covers elections. */
const EXTRA_WAIT_MS = 25_000;

const instances = new WeakMap<Node, Owners>();

export class Owners {
  readonly nodeId: number;
  /** The owner ids of this node's open connections. */
  readonly open = new Set<string>();
  readonly #channel: Channel<string, boolean>;
  readonly #environment: Environment;
  readonly #waitMs: number;

  private constructor(node: Node) {
    this.nodeId = node.options.nodeId;
    this.#environment = node.environment;
    this.#waitMs = node.options.machines[SHARD_KIND]!.sessionTimeoutMs! + EXTRA_WAIT_MS;
    this.#channel = node.channel('amqp-owners');
    this.#channel.serve(async (owner) => {
      // After a stall, this node may not have noticed yet that the owner's socket is closed. So it answers only after it has released its
      // disconnected clients.
      if (this.open.has(owner)) await (await openQueues(node)).whenDeparted();
      return this.open.has(owner);
    });
  }

  /** One instance per node, shared by its listeners. */
  static of(node: Node): Owners {
    if (!instances.has(node)) instances.set(node, new Owners(node));
    return instances.get(node)!;
  }

  /** Resolves when the queue is deleted, when its owner is known to be open, or after `#waitMs`. */
  async whenDecided(queue: Queue, topology: Topology): Promise<void> {
    const node = declaringNodeOf(queue);
    if (node === undefined) return;
    let answer = undefined as boolean | 'pending' | undefined;
    // A node that is cut off does not answer, so also poll for the queue's deletion while waiting.
    for (
      let waitedMs = 0;
      answer !== true && waitedMs < this.#waitMs && topology.queueById(queue.id);
      waitedMs += POLL_MS
    ) {
      if (answer === undefined) {
        answer = 'pending';
        void this.#channel
          .request(node, queue.owner!)
          .catch(() => undefined)
          .then((isOpen) => (answer = isOpen));
      }
      await new Promise<void>((resolve) => this.#environment.after(POLL_MS, resolve).unref());
    }
  }
}
