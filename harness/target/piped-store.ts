/**
 * A key-value store in another process, which speaks lines of JSON on its standard input and output (docs/guides/torture-a-store.md).
 *
 *   < ["del","batch"]                                  it has opened the store, and has these optional methods
 *   > {"id":1,"type":"put","key":"a","value":"b"}
 *   > {"id":2,"type":"get","key":"c"}
 *   < {"id":2,"value":null}                            replies may come in any order
 *   < {"id":1,"error":"no space left on device"}
 *
 * At the end of its input, it closes the store and exits.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { shown } from '../../src/errors/shown.js';
import type { KeyValueChange, KeyValueStore } from './store-target.js';

interface Reply {
  readonly id?: number;
  readonly value?: unknown;
  readonly error?: unknown;
}

const OPTIONAL_METHODS: readonly unknown[] = ['del', 'batch'];

/** The program has exited or left the protocol, as opposed to answering a request with an error. */
export class ProgramFailed extends Error {}

function parsed(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}

/** @param ignoresSizeLimit whether the program ignores SIGXFSZ, which a shortened write sends and a full disk does not. `spawn` resets it */
export async function openPiped(command: readonly string[], ignoresSizeLimit = false): Promise<KeyValueStore> {
  const [program] = command;
  const [first, ...args] = ignoresSizeLimit ? ['sh', '-c', 'trap "" XFSZ; exec "$@"', 'sh', ...command] : command;
  const child = spawn(first!, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  // A workload that ends without `close` must not look like one that called it.
  const kill = (): void => void child.kill('SIGKILL');
  process.on('exit', kill);
  child.on('exit', () => process.off('exit', kill));
  // A broken pipe means an exit, which is reported as such.
  child.stdin.on('error', () => {});
  await once(child, 'spawn');
  const exit = once(child, 'exit').then(
    ([code, signal]) => new ProgramFailed(`${program} exited (${signal ?? `code ${code}`})`),
  );
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const unexpected = (line: string, what: string): Error =>
    new ProgramFailed(`${program} printed ${shown(line)}; expected ${what}. Other output belongs on standard error`);

  const greeting = await lines.next();
  if (greeting.done) throw await exit;
  const methods = parsed(greeting.value);
  if (!Array.isArray(methods) || !methods.every((name) => OPTIONAL_METHODS.includes(name))) {
    throw unexpected(greeting.value, 'its optional methods, such as [] or ["del","batch"]');
  }

  const waiting = new Map<number | undefined, (reply: Reply) => void>();
  const readReplies = async (): Promise<Error> => {
    for await (const line of lines) {
      const reply: Reply = parsed(line) ?? {};
      waiting.get(reply.id)?.(reply);
      if (!waiting.delete(reply.id)) return unexpected(line, 'a JSON object with the id of a request');
    }
    return exit;
  };
  const ended = readReplies();
  let requests = 0;
  const call = async (request: object): Promise<unknown> => {
    const id = ++requests;
    child.stdin.write(`${JSON.stringify({ id, ...request })}\n`);
    const reply = await Promise.race([new Promise<Reply>((resolve) => waiting.set(id, resolve)), ended]);
    if (reply instanceof Error) throw reply;
    if (reply.error !== undefined && reply.error !== null) throw new Error(`${reply.error}`);
    return reply.value;
  };
  return {
    get: (key) => call({ type: 'get', key }),
    put: (key, value) => call({ type: 'put', key, value }),
    ...(methods.includes('del') && { del: (key: string) => call({ type: 'del', key }) }),
    ...(methods.includes('batch') && { batch: (changes: KeyValueChange[]) => call({ type: 'batch', changes }) }),
    async close() {
      child.stdin.end();
      const error = await exit;
      if (child.exitCode !== 0) throw error;
    },
  };
}
