/**
 * One simulated node: the real `Node` of src/cluster on a machine's disk, network and clocks. It is started, stopped, killed,
 * paused, and cut off from power; its events go to an observer.
 */
import { Node } from '../../src/cluster/node/node.js';
import { type NodeRuntime, systemRuntime } from '../../src/cluster/node/node-runtime.js';
import type { NodeEvent } from '../../src/diagnostics/node-event.js';
import type { NodeOptions } from '../../src/cluster/node-options.js';
import { Store } from '../../src/store/partition-store.js';
import { readMeta } from '../../src/store/recovery/data-directory.js';
import { TwinDisk } from '../twin/twin-disk.js';
import type { Choose } from '../twin/twin-file.js';
import { TwinFileSystem } from '../twin/twin-file-system.js';
import type { TwinFaults } from '../twin/twin-process.js';
import type { CopyReferee } from './copy-referee.js';
import type { Damage, Volume } from './partition-copies.js';
import { simulatedCodecs } from './sim-codecs.js';
import type { SimMachine } from './sim-machine.js';
import type { SimNetwork } from './sim-network.js';
import type { ReplicaWatch } from './watched-core.js';

export interface SimNodeWatcher {
  /** The referee that all nodes of the cluster share. */
  readonly referee: CopyReferee;
  /** The observers of the node's replicas, by partition. */
  watchesOf?(node: SimNode): readonly ReplicaWatch[];
  /** Called when the node starts serving. */
  onStart?(node: SimNode, running: Node): void;
  onEvent(node: SimNode, event: NodeEvent): void;
  /** Called when the node fails to open or stops by itself. */
  onEnd(node: SimNode, error: Error): void;
}

/** Placeholder resource usage for a simulated process. */
export const NO_LOAD = {
  pid: 1,
  memory: { rss: 0, heapUsed: 0, external: 0 },
  cpu: { userMs: 0, systemMs: 0 },
  eventLoopDelay: { meanMs: 0, p99Ms: 0, maxMs: 0 },
  garbageCollection: { count: 0, totalMs: 0 },
};

export class SimNode {
  readonly id: number;
  readonly machine: SimMachine;
  readonly happened = { 'direct flushes before power cuts': 0 };
  readonly #network: SimNetwork;
  readonly #options: NodeOptions;
  readonly #watcher: SimNodeWatcher;
  readonly #watches: readonly ReplicaWatch[];
  /** A file system that a fault puts into the machine is another volume, unless this node has used it before. */
  readonly #volumes = new WeakMap<TwinFileSystem, Volume>();
  #disk: TwinDisk | undefined;
  #node: Node | undefined;
  #isStopping = false;
  /** No write or sync of this process has failed. */
  #hasDisk = false;
  /** Whether the last process was killed, so that its writes are still in the page cache. */
  wasKilled = false;
  /** The error with which the last process ended by itself, until a later one serves. */
  exitError: Error | undefined;
  /** The faults to inject, consulted before each disk call. */
  faults: TwinFaults | undefined;

  constructor(machine: SimMachine, network: SimNetwork, options: NodeOptions, watcher: SimNodeWatcher) {
    this.id = options.nodeId;
    this.machine = machine;
    this.#network = network;
    this.#options = options;
    this.#watcher = watcher;
    this.#watches = watcher.watchesOf?.(this) ?? [];
  }

  /** The running node; undefined unless it is serving. */
  get node(): Node | undefined {
    return this.#node;
  }

  /** The data directory's id; '' if absent or unknown. */
  directory = '';
  /** The unclean recovery setting, which applies from the node's next start. */
  uncleanRecovery: 'never' | 'longest-log' = 'never';

  /** Options that override the configured ones from the node's next start. */
  changedOptions: Partial<NodeOptions> = {};

  /** A feature level to which the node is held from its next start. */
  featureLevel: number | undefined;

  /** A lower limit on the appends of replicas that open from now on, so that even a short log is copied in several parts. */
  maxAppendBytes: number | undefined;

  /** Whether the process exists, even if it is not serving yet. */
  get isRunning(): boolean {
    return this.machine.process !== undefined;
  }

  start(): void {
    const { machine } = this;
    const process = machine.startProcess();
    const disk = new TwinDisk(machine.fileSystem, {
      scheduler: process.scheduler,
      faults: (call) => this.faults?.(call),
      root: this.#options.dataDirectory,
    });
    this.#disk = disk;
    const { environment } = process;
    const path = this.#options.dataDirectory;
    const bootId = `${machine.host} boot ${machine.boots}`;
    const { referee } = this.#watcher;
    const { site } = machine;
    if (site !== undefined) referee.placeOnDisk(this.id, `${site.host} ${site.disk}`);
    const volume = this.#volume();
    const runtime: NodeRuntime = {
      openCore: systemRuntime.openCore,
      environment,
      transport: this.#network.transportOf(process),
      storage: {
        readOwner: () => readMeta(disk, path),
        readSideFile: (_, name) => disk.readFile(name),
        locate: () => site && { machine: `${site.host} boot ${machine.boots}`, device: site.disk },
        openStore: (_, options, ofNode = environment) =>
          Store.open({ disk, path, bootId, environment: ofNode }, options),
      },
      createCore: (options, log) => {
        referee.watchLog(volume, log);
        // The replica is being constructed, so the node does not list it yet.
        void Promise.resolve().then(() => {
          const replica = this.#node?.replicas.findLast((each) => each.log === log);
          if (replica !== undefined) referee.watchReplica(replica);
        });
        const watch = log.topic === this.#options.topics?.[0]?.name ? this.#watches[log.partition] : undefined;
        const maxAppendBytes = this.maxAppendBytes ?? options.maxAppendBytes;
        return (watch ?? systemRuntime).createCore({ ...options, maxAppendBytes }, log);
      },
      codecFor: simulatedCodecs(environment),
      featureLevel: this.featureLevel ?? systemRuntime.featureLevel,
      createLoad: () => ({ start: () => {}, stop: () => {}, take: () => NO_LOAD }),
    };
    const onEvent = (event: NodeEvent): void => {
      if (event.event === 'disk-failed') this.#hasDisk = false;
      this.#watcher.onEvent(this, event);
    };
    this.#hasDisk = true;
    const ends = (error: unknown): void => {
      if (process.isDead) return;
      this.wasKilled = false;
      this.#node = undefined;
      machine.killProcess();
      this.#leave({ kind: 'process' });
      this.exitError = error as Error;
      this.#watcher.onEnd(this, error as Error);
    };
    Node.start(
      { ...this.#options, ...this.changedOptions, uncleanRecovery: this.uncleanRecovery, onEvent },
      runtime,
    ).then((node) => {
      if (process.isDead) return;
      this.#node = node;
      for (const replica of node.replicas) referee.watchReplica(replica);
      this.exitError = undefined;
      this.directory = node.status().directoryId;
      this.#watcher.onStart?.(this, node);
      node.stopped.then((error) => {
        if (error !== undefined && !this.#isStopping) ends(error);
      });
    }, ends);
  }

  /** Stops gracefully; resolves when the process has ended, cleanly or not. */
  async stop(): Promise<void> {
    const node = this.#node;
    const { process } = this.machine;
    if (node === undefined || process === undefined) return;
    this.#node = undefined;
    this.#isStopping = true;
    this.wasKilled = false;
    // `close` rejects after a disk failure.
    const closing = node.close();
    // Update the watches while the logs are still readable.
    for (const watch of this.#watches) watch.done();
    const isClosed = await closing.then(
      () => true,
      () => false,
    );
    this.#isStopping = false;
    if (process.isDead) return;
    this.machine.killProcess();
    this.#leave({ kind: 'process' }, isClosed);
  }

  /** kill -9: the page cache stays. */
  kill(): void {
    if (!this.isRunning) return;
    // If this process never served, `wasKilled` keeps its value from the previous process.
    this.wasKilled = this.#hasDisk && (this.#node !== undefined || this.wasKilled);
    this.machine.killProcess();
    this.#leave({ kind: 'process' });
  }

  /** The page cache is lost, except what `choose` keeps. The machine stays off until `powerOn`. */
  cutPower(choose: Choose, torn: boolean): void {
    this.happened['direct flushes before power cuts'] += this.#node?.status().journal.directFlushes ?? 0;
    this.#network.powerOff(this.machine);
    this.wasKilled = false;
    this.machine.killProcess();
    if (this.#disk === undefined) this.#keepVolume(this.machine.fileSystem.afterPowerCut(choose, { torn }));
    this.#leave({ kind: 'power', choose, torn });
  }

  /**
   * The file system shuts down and is mounted again: the page cache is lost as in a power cut, but the machine does not reboot.
   * @param keepsMemory false: shared memory is lost too, as when a container is recreated
   */
  remount(choose: Choose, torn: boolean, keepsMemory: boolean): void {
    this.kill();
    this.wasKilled = false;
    const { volatileFile } = this.machine.fileSystem;
    this.#keepVolume(this.machine.fileSystem.afterPowerCut(choose, { torn }));
    if (keepsMemory) this.machine.fileSystem.volatileFile = volatileFile;
    for (const watch of this.#watches) watch.lostTail();
  }

  /** A fault has destroyed the last file of a partition from this offset on. */
  lostTail(partition: number, from: number): void {
    this.#watches[partition]!.lostTail(from);
  }

  /** Tells the referee that a fault has corrupted records of a partition, which is named as "topic-0". */
  damaged(partition: string, damage: Omit<Damage, 'at'>): void {
    this.#watcher.referee.damaged(this.#volume(), partition, damage);
  }

  /** Whether every partition can survive the loss of this disk. */
  get canLoseDisk(): boolean {
    return this.#watches.every((watch) => watch.canBeLost);
  }

  /** Replaces the disk with an empty one. The node restarts as a non-member. */
  loseDisk(): void {
    this.kill();
    this.machine.fileSystem = new TwinFileSystem();
    this.wasKilled = false;
    this.directory = '';
    for (const watch of this.#watches) watch.lost();
  }

  powerOn(): void {
    this.machine.boots++;
    this.#network.powerOn(this.machine);
  }

  #volume(): Volume {
    const volume: Volume = this.#volumes.get(this.machine.fileSystem) ?? {
      nodeId: this.id,
      isMounted: () => this.#volumes.get(this.machine.fileSystem) === volume,
      usedUntil: 0,
    };
    this.#volumes.set(this.machine.fileSystem, volume);
    return volume;
  }

  /** Continues with what a crash has left of the same volume. */
  #keepVolume(fileSystem: TwinFileSystem): void {
    this.#volumes.set(fileSystem, this.#volume());
    this.machine.fileSystem = fileSystem;
  }

  #leave(how: Parameters<TwinDisk['crash']>[0], isClosed = false): void {
    this.#node = undefined;
    this.#isStopping = false;
    const end = isClosed ? 'closed' : how.kind === 'power' ? 'power' : this.#hasDisk ? 'killed' : 'disk-failed';
    for (const watch of this.#watches) watch.ended(end);
    if (this.#disk === undefined) return;
    this.#keepVolume(this.#disk.crash(how));
    this.#watcher.referee.ended(this.#volume());
    this.#disk = undefined;
  }
}
