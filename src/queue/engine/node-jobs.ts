/** The jobs of a worker in a node's process: a consumer in the node's own session, which ends with the node. */
import { unknownQueue } from '../contract/refusals.js';
import { type Node, VarveError } from '../../main.js';
import { supports } from '../../conventions/features.js';
import type { LocalConsumer } from '../consumers/consumer.js';
import type { Queue, QueueSettings } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import type { Engine } from './engine.js';
import { SHARD_KIND } from '../sessions/shard-reader.js';
import type { HeldDelivery } from '../sessions/shard-session.js';
import type { JobListener, JobSource, Subscription } from '../consumers/worker.js';

/** How often a busy worker checks that it can reach its shard. */
const PROBE_MS = 1000;

export class NodeJobs implements JobSource {
  readonly lifetime: Lifetime;
  readonly onError: (error: Error) => void;
  readonly onEvent: JobSource['onEvent'];
  readonly #node: Node;
  readonly #engine: Engine;

  constructor(node: Node, engine: Engine, lifetime: Lifetime, onError: (error: Error) => void) {
    this.lifetime = lifetime;
    this.onError = onError;
    this.onEvent = node.options.onEvent;
    this.#node = node;
    this.#engine = engine;
  }

  async subscribe(name: string, listener: JobListener): Promise<Subscription> {
    const queue = await this.lifetime.retry(`queue ${JSON.stringify(name)}`, async () => this.#find(name));
    const consumer = await this.#engine.consume(queue, {
      prefetch: listener.concurrency,
      handlers: listener.handlers,
      isWorker: true,
      reconnect: false,
      onDelivery: (delivery) => listener.onDelivery(delivery as HeldDelivery),
      onCancel: listener.onEnd,
    });
    void this.#watchShard(queue, listener);
    void this.#confirmWorker(consumer as LocalConsumer, listener);
    return consumer;
  }

  watch(name: string, onAdded: () => void): () => void {
    return this.#engine.topology.watch((change) => {
      if (change.type === 'queue-added' && change.queue.name === name) onAdded();
    });
  }

  settingsInForce(queue: Queue): QueueSettings {
    return this.#engine.settingsInForce(queue);
  }

  #find(name: string): Queue {
    const { topology } = this.#engine;
    const queue = topology.queue(name);
    if (queue !== undefined) return queue;
    if (topology.isCurrent) throw unknownQueue(name);
    throw new VarveError('NOT_ENOUGH_NODES', 'this node cannot reach a majority');
  }

  /** A worker that began during a rolling upgrade gets its rules once that is over. */
  async #confirmWorker(consumer: LocalConsumer, listener: JobListener): Promise<void> {
    const { view } = this.#node.cluster;
    while (listener.isActive() && !this.lifetime.isClosed) {
      if (supports(view.featureLevel, 'job-queues') && (await consumer.confirmWorker())) return;
      await this.lifetime.wait(PROBE_MS);
    }
  }

  /**
   * Reports a cut-off once the shard has not answered for `sessionTimeoutMs`. By then the shard may have ended this node's session and given
   * the jobs to others, and a node that is cut off would not hear of that.
   */
  async #watchShard(queue: Queue, listener: JobListener): Promise<void> {
    const { lifetime } = this;
    const { handle } = this.#engine.shards.of(queue);
    const silenceMs = this.#node.options.machines[SHARD_KIND]!.sessionTimeoutMs!;
    while (listener.isActive()) {
      await lifetime.wait(PROBE_MS);
      if (lifetime.isClosed) return listener.onCutOff();
      if (!listener.hasJobs()) continue;
      const probe = lifetime.retry('probing a shard', () => handle.ask(['stats', []]), silenceMs);
      const answer = await lifetime.within(silenceMs, probe).catch(() => undefined);
      if (answer === undefined && listener.isActive()) listener.onCutOff();
    }
  }
}
