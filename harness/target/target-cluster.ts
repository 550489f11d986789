/** The running nodes of a target, with their disks and network. Whatever it starts or mounts is registered with the cleanup. */
import { once } from 'node:events';
import { chmodSync, closeSync, openSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../../src/errors/errors.js';
import type { Cleanup } from '../cleanup.js';
import { PacketNetwork } from '../cluster/packet-network.js';
import { inTime } from '../failure.js';
import { LOAD_VERSION } from '../identified-value.js';
import { loopDevices, type PoweredDisks } from '../power/power-supply.js';
import { type PoweredDisk, stallAndCutPower } from '../power/powered-disk.js';
import { marked, newMark, signalFamily } from '../process-family.js';
import { logTail, type Machine, ServerProcess } from '../server-process.js';
import type { TargetDescription } from './checks.js';
import { type NodesPlace, placeNodes } from './nodes.js';
import { type ServiceUser, serviceUser } from './service-user.js';
import { TargetModule } from './target-module.js';
import type { TargetContext, TargetNode, TargetPromises } from './target.js';

export const TARGET_PATIENCE_MS = 60_000;
/** The time limit of a client's calls. */
export const CALL_MS = 10_000;
const POLL_MS = 20;

export interface TargetClusterOptions extends Pick<NodesPlace, 'data' | 'ports'> {
  readonly file: string;
  readonly setting: string;
  readonly folder: string;
  readonly cleanup: Cleanup;
  /** The time limit of each start and recovery. */
  readonly patienceMs: number;
  /** Default: `LOAD_VERSION`. */
  readonly loadVersion?: number;
  /** Each node gets a disk that can lose power. Needs root. */
  readonly hasDisks?: boolean;
  /** Each node gets a network namespace. Needs root. */
  readonly hasNetwork?: boolean;
  /** Changes a node's command line at each of its starts. The wrapper does not run as the target's `user`. */
  readonly wrap?: (id: number, line: string[]) => string[];
  /** Called with the reason for a long wait. */
  readonly onWait?: (what: string) => void;
}

export class TargetCluster {
  readonly module: TargetModule;
  readonly nodeIds: readonly number[];
  readonly contexts: readonly TargetContext[];
  readonly network: PacketNetwork | undefined;
  readonly promises: TargetPromises;
  readonly patienceMs: number;
  /** The longest time after which `until` has seen what it waited for. */
  longestWaitMs = 0;
  readonly #options: TargetClusterOptions;
  readonly #servers: ServerProcess[] = [];
  readonly #power: PoweredDisks<PoweredDisk>;
  readonly #user: ServiceUser | undefined;
  readonly #stopSignal: NodeJS.Signals;
  readonly #mayExit = new Set<number>();

  private constructor(
    options: TargetClusterOptions,
    module: TargetModule,
    { settings, user, stopSignal }: TargetDescription,
    nodes: readonly TargetNode[],
    power: PoweredDisks<PoweredDisk>,
    network: PacketNetwork | undefined,
  ) {
    this.module = module;
    this.nodeIds = nodes.map(({ id }) => id);
    this.contexts = nodes.map((node) => ({ node, nodes, setting: options.setting }));
    this.network = network;
    this.promises = settings[options.setting]!;
    this.patienceMs = options.patienceMs;
    this.#options = options;
    this.#power = power;
    this.#stopSignal = stopSignal;
    if (user === undefined || process.getuid?.() !== 0) return;
    this.#user = serviceUser(user);
    if (this.#user === undefined) throw module.mistake(`user "${user}" does not exist on this machine`);
  }

  /** Prepares the target's nodes, but does not start them. @throws VarveError INVALID_CONFIG */
  static async create(options: TargetClusterOptions): Promise<TargetCluster> {
    const { file, folder, cleanup, patienceMs, hasDisks, hasNetwork, loadVersion = LOAD_VERSION } = options;
    const module = new TargetModule(file, folder, cleanup);
    const target = await module.setUp(module.call(patienceMs, 'import', loadVersion));
    if (target.store) throw module.mistake('it describes a store, which only varve torture takes');
    const power = await loopDevices(folder, hasDisks ? target.nodes : 0, cleanup);
    // The network only labels its places with these ports; placeNodes chooses the real ones.
    const network = hasNetwork ? new PacketNetwork(new Array(target.nodes).fill(0)) : undefined;
    cleanup.atEnd(() => network?.close());
    const nodes = await placeNodes(target.nodes, 'node', { ...options, disks: power.disks, places: network?.places });
    const cluster = new TargetCluster(options, module, target, nodes, power, network);
    const servers = Promise.all(cluster.contexts.map((context) => cluster.#createNode(context)));
    cluster.#servers.push(...(await module.setUp(servers)));
    return cluster;
  }

  /** Starts the target's nodes. They may not be ready yet when the promise resolves. @throws VarveError INVALID_CONFIG */
  static async start(options: TargetClusterOptions): Promise<TargetCluster> {
    const cluster = await TargetCluster.create(options);
    cluster.start(cluster.nodeIds);
    return cluster;
  }

  async #createNode(context: TargetContext): Promise<ServerProcess> {
    const { file, folder, cleanup, patienceMs, data, wrap = (_, line) => line } = this.#options;
    const { id } = context.node;
    const [cwd, mark] = [dirname(resolve(file)), newMark()];
    if (mark !== undefined) await this.module.call(patienceMs, 'guard', mark);
    // A server that drops its privileges must still reach its directories.
    for (let path = dirname(context.node.data); path.startsWith(folder); path = dirname(path)) {
      chmodSync(path, statSync(path).mode | 0o011);
    }
    if (data === undefined) await this.#prepare(context, cwd, mark);
    const [command, ...args] = (await this.module.call(patienceMs, 'command', context)).map(String);
    this.own(id);
    // The data directory, and whatever has been put there, must survive the first power cut.
    await this.#power.disks[id - 1]?.sync();
    const wrapped: Machine['command'] = (program, words) => {
      const [first, ...rest] = wrap(id, [program, ...words]);
      return [first!, rest];
    };
    const inNetwork = this.network?.places[id - 1]?.command;
    const machines = [this.#user, { command: wrapped }, this.#power.disks[id - 1], inNetwork && { command: inNetwork }];
    const options = { name: `node ${id}`, command: command!, args, folder, cwd, machines, isGroup: true, mark };
    const server = new ServerProcess(options, cleanup);
    server.onUnexpectedEnd = (error) => {
      if (!this.#mayExit.has(id)) this.module.failure.fail(error);
    };
    return server;
  }

  async #prepare(context: TargetContext, cwd: string, mark: number | undefined): Promise<void> {
    const { folder, cleanup, patienceMs } = this.#options;
    const [program, ...args] = (await this.module.call(patienceMs, 'prepare', context))?.map(String) ?? [];
    if (program === undefined) return;
    this.own(context.node.id);
    const asUser: ReturnType<Machine['command']> = this.#user?.command(program, args) ?? [program, args];
    const line = mark === undefined ? asUser : marked(mark, ...asUser);
    const logFile = join(folder, `prepare-${context.node.id}.log`);
    const log = openSync(logFile, 'a');
    const child = cleanup.spawn(...line, { cwd, detached: true, stdio: ['ignore', log, log] });
    closeSync(log);
    cleanup.atEnd(() => signalFamily('SIGKILL', mark));
    const [code, signal] = await inTime(once(child, 'exit'), patienceMs, `${program}, from prepare()`);
    signalFamily('SIGKILL', mark);
    if (code === 0) return;
    throw this.module.mistake(`${program}, from prepare(), failed (${signal ?? `code ${code}`}):\n${logTail(logFile)}`);
  }

  /** Gives a node's directories to the target's `user`, if it has one. */
  own(id: number): void {
    const { data, folder } = this.contexts[id - 1]!.node;
    this.#user?.own(data, folder);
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
   * @param onCut as in `stallAndCutPower` of powered-disk.ts
   */
  cutPower(ids: readonly number[], onCut: Parameters<typeof stallAndCutPower>[1]): Promise<void> {
    const machines = ids.map((id) => ({ disk: this.disk(id), machine: this.node(id) }));
    return this.#options.cleanup.uninterrupted(stallAndCutPower(machines, onCut));
  }

  /**
   * Sends the stop signal, and accepts any exit code. No target promises a quick stop, so a node that still runs after `patienceMs` is
   * killed.
   * @returns a warning if the node was killed
   */
  async stop(id: number): Promise<string | undefined> {
    const { patienceMs } = this.#options;
    if (await this.allowingExit(id, () => this.node(id).stop(patienceMs, this.#stopSignal))) return undefined;
    return `node ${id} did not stop within ${patienceMs / 1000} s of ${this.#stopSignal}, and was killed`;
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
    this.longestWaitMs = Math.max(this.longestWaitMs, performance.now() - beganMs);
  }
}
