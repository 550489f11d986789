/** Runs fault tests one after the other on dedicated clusters, and replaces a cluster on which a guarantee was violated. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { FaultyNetwork, PROXY_HOST } from '../../harness/cluster/faulty-network.js';
import type { PowerSupply } from '../../harness/power/power-supply.js';
import { Prng } from '../../harness/prng.js';
import { BenchCluster, NODES } from '../cluster/cluster.js';
import type { Workspace } from '../machine/workspace.js';
import type { RecordSource } from '../payload/record-source.js';
import { faultKind } from '../plan/fault.js';
import type { PacedStrike, Strike } from '../plan/strikes.js';
import type { SurvivalResult } from '../result/result.js';
import { type StruckCluster, strike } from './strike.js';
import { addonLoads } from '../../src/disk/addon.js';

/**
 * Leader faults are injected into a cluster with default settings, so that failover times are realistic. Faults of all nodes use a second
 * cluster. It has no periodic checkpoint, which just before the power cut would flush what flush=none has at risk. It also has a short
 * election timeout, because such a test mostly waits for elections. Only a third cluster, whose leader gets partitioned, is behind a
 * proxy: that costs CPU, and hides that a dead node's port refuses connections.
 */
const NODE_FLAGS = {
  leader: [],
  all: ['--checkpoint-interval-ms', '3600000', '--election-ms', '400', '--heartbeat-ms', '50'],
  proxied: [],
} as const;

type Kind = keyof typeof NODE_FLAGS;

function kindOf({ fault }: Strike): Kind {
  const { nodes, cutOffMs } = faultKind(fault);
  return cutOffMs === undefined ? nodes : 'proxied';
}

/** The fault tests that this machine supports. Adds a sentence to `warnings` for each unsupported fault. */
export async function possibleStrikes(planned: readonly Strike[], warnings: string[]): Promise<Strike[]> {
  const probe = createServer().listen(0, PROXY_HOST);
  const hasProxy = await once(probe, 'listening').then(Boolean, () => false);
  probe.close();
  const whyNot = ({ power, cutOffMs }: ReturnType<typeof faultKind>): string | undefined => {
    if (power && !addonLoads()) return 'power cuts need the native addon, which runs on Linux';
    if (cutOffMs === undefined || hasProxy) return undefined;
    return `the proxy cannot listen on ${PROXY_HOST} (macOS: sudo ifconfig lo0 alias ${PROXY_HOST})`;
  };
  return planned.filter(({ fault }) => {
    const why = whyNot(faultKind(fault));
    const warning = `The fault ${fault} was skipped: ${why}.`;
    if (why !== undefined && !warnings.includes(warning)) warnings.push(warning);
    return why === undefined;
  });
}

export class SurvivalTest {
  readonly #supply: PowerSupply | undefined;
  readonly #workspace: Workspace;
  readonly #nodes: number;
  readonly #targets = new Map<Kind, StruckCluster>();
  #started = 0;

  /** @param supply the means of cutting power; undefined if no fault test needs it */
  constructor(supply: PowerSupply | undefined, workspace: Workspace, nodes = NODES) {
    this.#nodes = nodes;
    this.#supply = supply;
    this.#workspace = workspace;
  }

  /** Starts the clusters that these fault tests lack, all at once, since a start mostly waits for elections. */
  async prepare(planned: readonly Strike[]): Promise<void> {
    const missing = [...new Set(planned.map(kindOf))].filter((kind) => !this.#targets.has(kind));
    await Promise.all(missing.map(async (kind) => this.#targets.set(kind, await this.#start(kind))));
  }

  /** @returns a result for each cell of the fault test, in order; the cells' records come from `sources` */
  async run(planned: PacedStrike, sources: readonly RecordSource[]): Promise<SurvivalResult[]> {
    await this.prepare([planned]);
    const results = await strike(this.#targets.get(kindOf(planned))!, planned, sources);
    if (results.some(({ broken }) => broken !== undefined)) await this.close();
    return results;
  }

  async close(): Promise<void> {
    for (const { cluster, servers } of this.#targets.values()) {
      await Promise.all(servers.map((server) => server.kill()));
      await cluster.stop();
    }
    this.#targets.clear();
  }

  async #start(kind: Kind): Promise<StruckCluster> {
    const { cleanup } = this.#workspace;
    const folder = join(this.#workspace.folder, `survival-${++this.#started}`);
    const power = kind === 'proxied' ? undefined : await this.#supply?.prepare(folder, this.#nodes, cleanup);
    let proxy: FaultyNetwork;
    const network = async (ports: number[]): Promise<FaultyNetwork> => {
      proxy = await FaultyNetwork.open(ports, new Prng(1));
      return proxy;
    };
    const options = { folder, cleanup, nodes: this.#nodes, flags: NODE_FLAGS[kind], disks: power?.disks };
    const cluster = await BenchCluster.start(kind === 'proxied' ? { ...options, network } : options);
    return { cluster, servers: cluster.nodes, power, isolate: (server) => proxy.isolate(server + 1) };
  }
}
