/**
 * The nodes of `varve dev`: processes of this program, each with a folder and a log beside it. One that is killed is started
 * again, so that a failover can be tried by hand; one that ends by itself is a failure, told with its last words.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { accessSync, closeSync, constants, mkdirSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { join, resolve as absolute } from 'node:path';
import { createInterface } from 'node:readline';
import { VarveError } from '../errors.js';
import { type BrokerRow, flagOf } from './brokers/table.js';

/** A broker, and its port on the first node. */
export interface DevListener {
  readonly row: BrokerRow;
  readonly port: number;
}

export interface DevClusterOptions {
  readonly nodes: number;
  /** Of the first node; the others have the ones behind it. */
  readonly port: number;
  /** Holds `n1`, `n2` … and `n1.log`, `n2.log` … */
  readonly folder: string;
  /** As `varve node --topic` takes them. */
  readonly topics: readonly string[];
  readonly listeners: readonly DevListener[];
  /** A node was killed from outside, and is started again. */
  readonly onKilled: (id: number, signal: NodeJS.Signals) => void;
  /** It runs again. */
  readonly onBack: (id: number, pid: number) => void;
}

const CLUSTER_ID = 'dev';
const LAST_WORDS_LINES = 3;

export class DevCluster {
  /** Of all nodes, by id from 1 on. */
  readonly addresses: readonly string[];
  /** Rejects when a node ended by itself; never resolves. */
  readonly failed: Promise<never>;
  readonly #options: DevClusterOptions;
  readonly #program: string;
  readonly #children = new Map<number, ChildProcess>();
  #isStopping = false;
  #fail!: (error: VarveError) => void;

  /** @param program the compiled `main.js` of the command */
  constructor(program: string, options: DevClusterOptions) {
    this.#program = program;
    this.#options = options;
    this.addresses = this.addressesFrom(options.port);
    this.failed = new Promise((_, reject) => {
      this.#fail = reject;
    });
    this.failed.catch(() => {});
  }

  /**
   * Resolves when all nodes are there. @returns their process ids
   * @throws VarveError INVALID_CONFIG when the folder cannot be used, or holds a cluster of another size
   */
  async start(): Promise<number[]> {
    const { folder, nodes } = this.#options;
    try {
      mkdirSync(folder, { recursive: true });
      accessSync(folder, constants.W_OK);
    } catch (error) {
      const message = `${folder} cannot be used: ${(error as Error).message}. Choose another --data`;
      throw new VarveError('INVALID_CONFIG', message, { cause: error });
    }
    const found = readdirSync(folder).filter((name) => /^n\d$/.test(name)).length;
    if (found !== 0 && found !== nodes) {
      const message = `${folder} holds a cluster of ${found}, not ${nodes}: use --nodes ${found}, choose another --data, or delete the folder`;
      throw new VarveError('INVALID_CONFIG', message);
    }
    return Promise.all(this.addresses.map((_, i) => this.#start(i + 1)));
  }

  /** Clean shutdowns, all at once. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    const ended = [...this.#children.values()].map((child) => once(child, 'exit'));
    for (const child of this.#children.values()) child.kill('SIGTERM');
    await Promise.all(ended);
  }

  /** One for each node, on consecutive ports. */
  addressesFrom(port: number): string[] {
    return Array.from({ length: this.#options.nodes }, (_, i) => `127.0.0.1:${port + i}`);
  }

  logOf(id: number): string {
    return join(this.#options.folder, `n${id}.log`);
  }

  /** Resolves with the process id when the node says that it is ready. */
  #start(id: number): Promise<number> {
    const { folder, topics, listeners } = this.#options;
    const log = openSync(this.logOf(id), 'a');
    const child = spawn(
      process.execPath,
      [
        ...[this.#program, 'node', '--id', String(id), '--cluster-id', CLUSTER_ID, '--format-if-missing'],
        ...['--data', absolute(folder, `n${id}`), '--listen', this.addresses[id - 1]!],
        ...['--peers', this.addresses.map((address, i) => `${i + 1}@${address}`).join(',')],
        ...topics.flatMap((topic) => ['--topic', topic]),
        ...listeners.flatMap(({ row, port }) => [
          flagOf(row.name, 'listen'),
          this.addressesFrom(port)[id - 1]!,
          ...row.devFlags,
        ]),
      ],
      { stdio: ['ignore', 'pipe', log] },
    );
    closeSync(log);
    this.#children.set(id, child);
    child.once('exit', (code, signal) => this.#onExit(id, code, signal));
    return new Promise((resolve) => {
      createInterface({ input: child.stdout! }).once('line', () => resolve(child.pid!));
    });
  }

  #onExit(id: number, code: number | null, signal: NodeJS.Signals | null): void {
    this.#children.delete(id);
    if (this.#isStopping) return;
    if (signal === null) {
      this.#fail(new VarveError('CLOSED', `node ${id} exited unexpectedly (code ${code}): ${this.#lastWords(id)}`));
      return;
    }
    this.#options.onKilled(id, signal);
    void this.#start(id).then((pid) => this.#options.onBack(id, pid));
  }

  #lastWords(id: number): string {
    const lines = readFileSync(this.logOf(id), 'utf8').trimEnd().split('\n').slice(-LAST_WORDS_LINES);
    // What it said of its end is enough: the others may be of another process, which has the folder.
    return lines.findLast((line) => line.startsWith('varve: ')) ?? lines.join('\n');
  }
}
