/** The running nodes of a target, with their disks and network. Whatever it starts or mounts is registered with the cleanup. */
import { dirname, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../../src/errors.js';
import type { Cleanup } from '../cleanup.js';
import { PacketNetwork } from '../cluster/packet-network.js';
import { loopDevices, type PoweredDisks } from '../power/power-supply.js';
import type { PoweredDisk } from '../power/powered-disk.js';
import type { ServerProcess } from '../server-process.js';
import { type StartedNodes, startNodes } from './nodes.js';
import { TargetModule } from './target-module.js';
import type { Target, TargetContext } from './target.js';

export const TARGET_PATIENCE_MS = 60_000;
/** The time limit of a client's calls. */
export const CALL_MS = 10_000;
const POLL_MS = 20;

export interface TargetClusterOptions {
  readonly file: string;
  readonly setting: string;
  readonly folder: string;
  readonly cleanup: Cleanup;
  /** The time limit of each start and recovery. */
  readonly patienceMs: number;
  /** Each node gets a disk that can lose power. Needs root. */
  readonly hasDisks?: boolean;
  /** Each node gets a network namespace. Needs root. */
  readonly hasNetwork?: boolean;
  /** Called with the reason for a long wait. */
  readonly onWait?: (what: string) => void;
}

export class TargetCluster {
  readonly module: TargetModule;
  readonly nodeIds: readonly number[];
  readonly contexts: readonly TargetContext[];
  readonly network: PacketNetwork | undefined;
  readonly #options: TargetClusterOptions;
  readonly #servers: readonly ServerProcess[];
  readonly #power: PoweredDisks<PoweredDisk>;
  readonly #mayExit = new Set<number>();

  private constructor(
    options: TargetClusterOptions,
    module: TargetModule,
    { nodes, servers }: StartedNodes,
    power: PoweredDisks<PoweredDisk>,
    network: PacketNetwork | undefined,
  ) {
    this.module = module;
    this.nodeIds = nodes.map(({ id }) => id);
    this.contexts = nodes.map((node) => ({ node, nodes, setting: options.setting }));
    this.network = network;
    this.#options = options;
    this.#servers = servers;
    this.#power = power;
    for (const id of this.nodeIds) {
      this.node(id).onUnexpectedEnd = (error) => {
        if (!this.#mayExit.has(id)) module.failure.fail(error);
      };
    }
  }

  /** Starts the target's nodes. They may not be ready yet when the promise resolves. @throws VarveError INVALID_CONFIG */
  static async start(options: TargetClusterOptions): Promise<TargetCluster> {
    const { file, setting, folder, cleanup, patienceMs, hasDisks, hasNetwork } = options;
    const module = new TargetModule(file, folder, cleanup);
    const { nodes } = await module.setUp(module.call(patienceMs, 'import'));
    const power = await loopDevices(folder, hasDisks ? nodes : 0, cleanup);
    // The network only labels its places with these ports; startNodes chooses the real ones.
    const network = hasNetwork ? new PacketNetwork(new Array(nodes).fill(0)) : undefined;
    cleanup.atEnd(() => network?.close());
    const command: Target['command'] = async (context) => {
      const line = await module.setUp(module.call(patienceMs, 'command', context));
      // The data directory, and whatever `command` put there, must survive the first power cut.
      await power.disks[context.node.id - 1]?.sync();
      return line;
    };
    const cwd = dirname(resolve(file));
    const place = { folder, cleanup, name: 'node', cwd, disks: power.disks, places: network?.places };
    return new TargetCluster(options, module, await startNodes({ nodes, command }, setting, place), power, network);
  }

  node(id: number): ServerProcess {
    return this.#servers[id - 1]!;
  }

  disk(id: number): PoweredDisk {
    return this.#power.disks[id - 1]!;
  }

  start(ids: readonly number[]): void {
    for (const id of ids) this.node(id).start();
  }

  async kill(ids: readonly number[]): Promise<void> {
    await Promise.all(ids.map((id) => this.node(id).kill()));
  }

  /**
   * Cuts the power of these nodes. Afterwards their disks are mounted again, but the nodes stay down.
   * @param onCut called right before the cut
   */
  cutPower(ids: readonly number[], onCut?: () => void): Promise<void> {
    return this.#power.cut(new Map(ids.map((id) => [id - 1, this.node(id)])), async () => onCut?.());
  }

  /** Sends SIGTERM, and accepts any exit code. @throws VarveError TIMEOUT */
  async stop(id: number): Promise<void> {
    const { patienceMs } = this.#options;
    if (await this.allowingExit(id, () => this.node(id).stop(patienceMs))) return;
    throw new VarveError('TIMEOUT', `node ${id} did not stop within ${patienceMs / 1000} s of SIGTERM`);
  }

  /** Runs `action`, during which an exit of the node does not fail the run. */
  allowingExit<T>(id: number, action: () => Promise<T>): Promise<T> {
    this.#mayExit.add(id);
    return action().finally(() => this.#mayExit.delete(id));
  }

  /** Waits until `isDone`. @throws VarveError TIMEOUT; CLOSED if a node exits; INVALID_CONFIG for a module bug */
  async until(what: () => string, isDone: () => boolean): Promise<void> {
    const { patienceMs, onWait } = this.#options;
    const beganMs = performance.now();
    while (!isDone()) {
      const waitedMs = performance.now() - beganMs;
      if (waitedMs > patienceMs) {
        const message = `timed out after ${patienceMs / 1000} s waiting for ${what()}`;
        await this.module.call(CALL_MS, 'ping').catch((error: VarveError) => {
          throw error.code === 'TIMEOUT' ? this.module.mistake('it blocks its event loop') : error;
        });
        throw new VarveError('TIMEOUT', message);
      }
      if (waitedMs > CALL_MS / 2) onWait?.(`waiting for ${what()}`);
      await this.module.failure.or(delay(POLL_MS));
    }
  }
}
