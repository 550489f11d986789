/** A running load driver: one request and one reply per line, as tools/peers/README.md describes. */
import type { ChildProcess } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { VarveError } from '../../src/errors/errors.js';
import type { Cleanup } from '../../harness/cleanup.js';
import { logTail } from '../../harness/server-process.js';

const REPLY_TIMEOUT_MS = 120_000;

export type Fields = Readonly<Record<string, string | number>>;
export type Reply = Readonly<Record<string, string | undefined>>;

export class DriverProcess {
  readonly #child: ChildProcess;
  readonly #lines: AsyncIterator<string>;
  readonly #logFile: string;
  #failure = 'exited';

  constructor([command, ...args]: readonly [string, ...string[]], logFile: string, cleanup: Cleanup) {
    const log = openSync(logFile, 'a');
    this.#logFile = logFile;
    this.#child = cleanup.spawn(command, args, { stdio: ['pipe', 'pipe', log], detached: true });
    closeSync(log);
    this.#child.once('error', (error) => {
      this.#failure = `did not start: ${error.message}`;
    });
    // Ignore write errors: a driver's exit is detected when its stdout closes.
    this.#child.stdin?.on('error', () => {});
    this.#lines = createInterface({ input: this.#child.stdout as Readable })[Symbol.asyncIterator]();
  }

  get pid(): number {
    return this.#child.pid as number;
  }

  /**
   * A driver that does not reply in time is killed, so that later requests fail at once.
   * @throws VarveError CONNECTION_LOST if the driver replies with an error, CLOSED if it has exited or was killed
   */
  async request(name: string, fields: Fields = {}, timeoutMs = REPLY_TIMEOUT_MS + Number(fields['ms'] ?? 0)) {
    const query = new URLSearchParams(
      Object.entries(fields).map(([key, value]): [string, string] => [key, `${value}`]),
    );
    this.#child.stdin?.write(`${name} ${query}\n`);
    const timer = setTimeout(() => {
      this.#failure = `did not reply to "${name}" within ${timeoutMs / 1000} s`;
      this.#child.kill('SIGKILL');
    }, timeoutMs);
    const line = await this.#lines.next().finally(() => clearTimeout(timer));
    if (line.done) throw new VarveError('CLOSED', `the load driver ${this.#failure}\n${logTail(this.#logFile)}`.trim());
    const [status, encoded] = line.value.split(' ');
    const reply: Reply = Object.fromEntries(new URLSearchParams(encoded));
    if (status !== 'ok') throw new VarveError('CONNECTION_LOST', `${name}: ${reply['message'] ?? line.value}`);
    return reply;
  }
}
