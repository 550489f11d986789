/** Clients in a JVM: a program of tools/peers/java that prints one event a line, and answers each line of input with `done LINE`. */
import { type ChildProcessByStdio, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { packageRoot } from '../../../harness/package-root.js';

const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m'];
const LOG_TAIL_LENGTH = 4000;

/** Whether a JDK is installed, and `CLASSPATH` has this class. */
export function hasJavaClass(name: string): boolean {
  return spawnSync('javap', [name]).status === 0;
}

export class JavaClients {
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly #exited: Promise<unknown>;
  readonly #done = new Set<string>();
  #isClosed = false;

  /** @param onEvent is given the words of a line */
  constructor(
    file: string,
    args: readonly string[],
    onEvent: (words: string[]) => void,
    onExit: (error: Error) => void,
  ) {
    // It ends when its standard input does, so it cannot outlive this process.
    this.#child = spawn('java', [...JVM_FLAGS, join(packageRoot(), 'tools', 'peers', 'java', file), ...args]);
    this.#child.stdin.on('error', () => {});
    let log = '';
    this.#child.stderr.on('data', (chunk: Buffer) => (log = (log + chunk).slice(-LOG_TAIL_LENGTH)));
    this.#exited = once(this.#child, 'close').then(() => {
      if (!this.#isClosed) onExit(new Error(`the Java clients have exited:\n${log}`));
    });
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      const words = line.split(' ');
      if (words[0] === 'done') this.#done.add(words[1]!);
      else onEvent(words);
    });
  }

  /** @returns what tells whether it has been carried out */
  command(command: string): () => boolean {
    this.#child.stdin.write(`${command}\n`);
    return () => this.#done.has(command);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#child.kill('SIGKILL');
    await this.#exited;
  }
}
