/** A cluster whose nodes can be killed, cut off from each other, and lose their power; and how it comes back. */
import { mkdirSync } from 'node:fs';
import { VarveError } from '../../src/errors.js';
import type { Cleanup } from '../../harness/cleanup.js';
import { BenchCluster } from '../cluster/cluster.js';
import { PeerProxy } from './peer-proxy.js';
import type { PoweredMachines, PowerSupply } from './power-supply.js';

const NODES = 3;
const MAJORITY = 2;
/** Of replicas that may know what others forgot. */
const AWAY: ReadonlySet<string> = new Set(['unreachable', 'unconfigured', 'stopped']);

export interface ProvingGroundOptions {
  /** Made, and not removed. */
  readonly folder: string;
  /** Undefined: no power can be cut. */
  readonly power: PowerSupply | undefined;
  /** Of every node. */
  readonly flags: readonly string[];
}

export class ProvingGround {
  readonly cluster: BenchCluster;
  readonly network: PeerProxy;
  readonly #power: PoweredMachines | undefined;

  private constructor(cluster: BenchCluster, network: PeerProxy, power: PoweredMachines | undefined) {
    this.cluster = cluster;
    this.network = network;
    this.#power = power;
  }

  static async start(options: ProvingGroundOptions, cleanup: Cleanup): Promise<ProvingGround> {
    const { folder, flags } = options;
    mkdirSync(folder);
    const power = await options.power?.prepare(folder, NODES, cleanup);
    const network = new PeerProxy();
    const cluster = await BenchCluster.start(
      { folder, network, flags, ...(power && { machines: power.machines }) },
      cleanup,
    );
    return new ProvingGround(cluster, network, power);
  }

  /**
   * Ends the nodes, with their page cache or without.
   * @param onStrike awaited right before
   */
  async strike(nodes: readonly number[], power: boolean, onStrike: () => Promise<void>): Promise<void> {
    if (!power) {
      await onStrike();
      await Promise.all(nodes.map((id) => this.cluster.node(id).kill()));
      return;
    }
    if (this.#power === undefined)
      throw new VarveError('INVARIANT_BROKEN', 'this cluster was started without power cuts');
    await this.#power.cut(
      nodes.map((id) => this.cluster.node(id)),
      onStrike,
    );
  }

  start(nodes: readonly number[]): void {
    for (const id of nodes) this.cluster.node(id).start();
  }

  /**
   * Resolves once the partition has a leader, though all nodes were down.
   * @returns true when nobody could lead until the longest log was allowed to
   */
  leads(topic: string): Promise<boolean> {
    let wasAllowed = false;
    return this.cluster.until(`a leader of ${topic}`, async () => {
      const { leader, replicas } = await this.cluster.describe(topic);
      if (leader !== 0) return wasAllowed;
      const forgetful = replicas.filter(({ state }) => state === 'forgetful').length;
      if (forgetful < MAJORITY || replicas.some(({ state }) => AWAY.has(state))) return undefined;
      wasAllowed = true;
      await this.cluster.allowLongestLog(topic);
      return undefined;
    });
  }

  /** Resolves once every replica has everything, and counts. */
  async healthy(topic: string): Promise<void> {
    await this.leads(topic);
    await this.cluster.until(`all replicas of ${topic} to catch up`, async () => {
      const { replicas } = await this.cluster.describe(topic);
      const isWhole = replicas.every(
        ({ state, behind }) => (state === 'leading' || state === 'following') && behind === 0,
      );
      return isWhole ? true : undefined;
    });
  }

  async close(): Promise<void> {
    await Promise.all(this.cluster.nodeIds.map((id) => this.cluster.node(id).kill()));
    await this.cluster.stop();
    this.network.close();
  }
}
