/**
 * A simulated loopback host for the nodes and clients of one test. Its clock, network and disk are determined by a seed
 * (`CLUSTER_SEED`). Simulated time keeps running while a test awaits anything real, such as `expect.poll`, a timer or
 * `fs/promises`, which makes the run unrepeatable.
 */
import assert from 'node:assert';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { type NodeRuntime, systemRuntime } from '../../src/cluster/node/node-runtime.js';
import { Store } from '../../src/store/partition-store.js';
import { readMeta } from '../../src/store/recovery/data-directory.js';
import { EventLoop } from '../../torture/sim/event-loop.js';
import { simulatedCodecs } from '../../torture/sim/sim-codecs.js';
import { SimMachine } from '../../torture/sim/sim-machine.js';
import { SimNetwork } from '../../torture/sim/sim-network.js';
import { NO_LOAD } from '../../torture/sim/sim-node.js';
import { TwinDisk } from '../../torture/twin/twin-disk.js';
import { TwinFile } from '../../torture/twin/twin-file.js';
import { TwinDirectory, TwinFileSystem } from '../../torture/twin/twin-file-system.js';
import { removeDirectory } from '../temporary-directory.js';

const SEED = Number(process.env['CLUSTER_SEED'] ?? 1);
const STEPS_PER_TURN = 1000;

export class SimulatedHost {
  /** The host of the running test, if it has one. */
  static current: SimulatedHost | undefined;
  /** The runtime that the test and its clients share. */
  readonly runtime: NodeRuntime;
  readonly #loop = new EventLoop();
  readonly #machine = new SimMachine(this.#loop, '127.0.0.1', 1, new Prng(SEED));
  readonly #network = new SimNetwork(this.#loop, new Prng(SEED));
  readonly #directories = new Map<string, TwinFileSystem>();
  #lastPort = 10_000;
  #steps = 0;

  /** Starts a host that runs until the test ends. Meanwhile, `Date.now` returns the host's wall clock. */
  static start(): void {
    if (SimulatedHost.current !== undefined) return;
    const [host, realNow] = [new SimulatedHost(), Date.now];
    SimulatedHost.current = host;
    Date.now = host.runtime.environment.now;
    setImmediate(host.#step);
    onTestFinished(() => {
      SimulatedHost.current = undefined;
      Date.now = realNow;
    });
  }

  private constructor() {
    this.#network.add(this.#machine);
    this.runtime = this.startProcess();
  }

  /** Turns off the disk's occasional slow syncs. */
  stopDiskStalls(): void {
    this.#machine.disk = { ...this.#machine.disk, stall: 0 };
  }

  freePorts(count: number): number[] {
    return Array.from({ length: count }, () => ++this.#lastPort);
  }

  startProcess(): NodeRuntime {
    const process = this.#machine.startProcess();
    const diskOf = (root: string) => new TwinDisk(this.#mount(root), { scheduler: process.scheduler, root });
    return {
      ...systemRuntime,
      environment: process.environment,
      transport: this.#network.transportOf(process),
      storage: {
        readOwner: (path) => {
          const disk = diskOf(path);
          return readMeta(disk, path).finally(() => disk.close());
        },
        readSideFile: (path, name) => {
          const disk = diskOf(path);
          return disk.readFile(name).finally(() => disk.close());
        },
        openStore: (path, options, environment = process.environment) =>
          Store.open({ disk: diskOf(path), path, bootId: 'simulated', environment }, options),
      },
      codecFor: simulatedCodecs(process.environment),
      createLoad: () => ({ start() {}, stop() {}, take: () => NO_LOAD }),
    };
  }

  /** Moves a data directory to the real disk, where a test can change it until a store opens it again. */
  unmount(path: string): void {
    const fileSystem = this.#directories.get(path);
    if (fileSystem === undefined) return;
    assert(fileSystem.lockedBy === undefined, 'the files of a simulated node are only available while it is stopped');
    this.#directories.delete(path);
    mkdirSync(path);
    for (const [name, bytes] of fileSystem.files()) {
      if (name.endsWith('/')) mkdirSync(join(path, name));
      else writeFileSync(join(path, name), bytes);
    }
  }

  /** Runs one event, and the next after its promise callbacks. Streams need `process.nextTick`, which `runToEnd` holds back. */
  readonly #step = (): void => {
    if (SimulatedHost.current !== this) return;
    if (++this.#steps % STEPS_PER_TURN === 0) setImmediate(this.#step);
    else void Promise.resolve(this.#step).then(process.nextTick);
    this.#loop.step();
  };

  #mount(path: string): TwinFileSystem {
    if (!this.#directories.has(path)) {
      const fileSystem = new TwinFileSystem(existsSync(path) ? load(path) : undefined);
      fileSystem.reservesAddresses = false;
      this.#directories.set(path, fileSystem);
      removeDirectory(path);
    }
    return this.#directories.get(path)!;
  }
}

function load(path: string): TwinDirectory {
  const directory = new TwinDirectory();
  for (const name of readdirSync(path).sort()) {
    const entry = join(path, name);
    // The copy has an ArrayBuffer of its own, which the simulated disk's views need.
    const node = statSync(entry).isFile() ? TwinFile.durable(new Uint8Array(readFileSync(entry))) : load(entry);
    directory.entries.set(name, node);
  }
  return directory;
}
