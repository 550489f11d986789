/**
 * Clients in a JVM: a program of tools/peers/java that prints one event a line. It answers a command with `done COMMAND`, and
 * `call ID WORDS` with `returned ID WORDS` or `threw ID WORDS`.
 */
import { type ChildProcessByStdio, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { packageRoot } from '../../../harness/package-root.js';
import { BrokerLoad, type LoadOptions } from './load.js';
import { type Probes, probeQueues } from './probes.js';

const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m'];
const LOG_TAIL_LENGTH = 4000;

/** Whether a JDK is installed, and `CLASSPATH` has this class. */
export function hasJavaClass(name: string): boolean {
  return spawnSync('javap', [name]).status === 0;
}

class JavaClients {
  /** Called for each message that is read from a restored cluster. */
  onFound: (identity: string) => void = () => {};
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly #exited: Promise<unknown>;
  readonly #done = new Set<string>();
  readonly #calls = new Map<string, { resolve(words: string[]): void; reject(error: Error): void }>();
  #lastCall = 0;
  #isClosed = false;

  /** @param onEvent called with the words of each output line */
  constructor(
    file: string,
    args: readonly string[],
    onEvent: (words: string[]) => void,
    onExit: (error: Error) => void,
  ) {
    // The JVM ends when its standard input does, so it cannot outlive this process.
    this.#child = spawn('java', [...JVM_FLAGS, join(packageRoot(), 'tools', 'peers', 'java', file), ...args]);
    this.#child.stdin.on('error', () => {});
    let log = '';
    this.#child.stderr.on('data', (chunk: Buffer) => (log = (log + chunk).slice(-LOG_TAIL_LENGTH)));
    this.#exited = once(this.#child, 'close').then(() => {
      for (const { reject } of this.#calls.values()) reject(new Error('the Java clients have exited'));
      if (!this.#isClosed) onExit(new Error(`the Java clients have exited:\n${log}`));
    });
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      const words = line.split(' ');
      const [event, id = '', ...rest] = words;
      if (event === 'done') this.#done.add(id);
      else if (event === 'found') this.onFound(id);
      else if (event === 'returned') this.#calls.get(id)?.resolve(rest);
      else if (event === 'threw') this.#calls.get(id)?.reject(new Error(rest.join(' ')));
      else onEvent(words);
    });
  }

  /** @returns a function that tells whether the command is done */
  command(command: string): () => boolean {
    this.#child.stdin.write(`${command}\n`);
    return () => this.#done.has(command);
  }

  /** Makes a call in the JVM. Calls run concurrently. */
  call(...words: string[]): Promise<string[]> {
    const id = `${++this.#lastCall}`;
    this.#child.stdin.write(`call ${id} ${words.join(' ')}\n`);
    const answer = new Promise<string[]>((resolve, reject) => this.#calls.set(id, { resolve, reject }));
    return answer.finally(() => this.#calls.delete(id));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#child.kill('SIGKILL');
    await this.#exited;
  }
}

/** A load whose producers each have one send in flight, in a JVM. */
export abstract class JavaLoad extends BrokerLoad {
  protected readonly clients: JavaClients;
  protected readonly javaProbes: Pick<Probes, 'roundTrip' | 'read' | 'disconnect'> = {
    roundTrip: (listener) => this.call('round-trip', listener, ...probeQueues(listener)),
    read: (listener, onFound) => {
      this.clients.onFound = onFound;
      return this.call('read', listener);
    },
    disconnect: (listener) => this.call('disconnect', listener),
  };
  protected lastError = '';
  readonly #producers: number;
  readonly #progressed = new Set<string>();

  constructor(options: LoadOptions, file: string, args: readonly string[], producers: number) {
    super(options);
    this.#producers = producers;
    this.clients = new JavaClients(file, args, (words) => this.observe(words), this.run.onBroken);
  }

  async reachesAll(): Promise<void> {
    this.#progressed.clear();
    await this.until('an acknowledgement for every producer', () => this.#progressed.size === this.#producers);
  }

  stop(): Promise<void> {
    return this.command('stop');
  }

  close(): Promise<void> {
    return this.clients.close();
  }

  protected abstract observe(words: string[]): void;

  protected acknowledged(identity: string): void {
    this.tally.acknowledged++;
    this.#progressed.add(identity.split('-')[0]!);
  }

  protected async call(...words: string[]): Promise<void> {
    await this.clients.call(...words);
  }

  protected command(command: string): Promise<void> {
    return this.until(`the clients to carry out "${command}"`, this.clients.command(command));
  }

  protected lastErrors(): string {
    return this.lastError;
  }
}
