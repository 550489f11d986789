/**
 * Looks up host names for outgoing connections, so that a failing name server delays as little as possible.
 *
 * `getaddrinfo` cannot be cancelled, and libuv runs it on half of the threads that also serve file operations. Two hanging names would
 * block every other name. So only one lookup at a time runs in this process, and one that has no answer soon is repeated in a child
 * process. Both use the system's resolver, so hosts files and search domains apply. Every connection asks again, since addresses change,
 * but takes the last good answer if the new one is late or fails.
 */
import type { LookupAddress } from 'node:dns';
import type { LookupFunction, Socket } from 'node:net';
import { basename } from 'node:path';
import { LRUCache } from 'lru-cache';
import { type Environment, systemEnvironment } from './environment.js';
import { builtin } from './package-files.js';

/** How long a connection waits for a new answer if there is an earlier one. */
const FRESH_WAIT_MS = 250;
/** A lookup that takes longer is slow. */
const SLOW_MS = 1000;
const CHILD_TIMEOUT_MS = 60_000;
const CHILDREN_MAX = 16;
const NAMES_MAX = 4096;
/** A name that no longer exists loses its address after this time, because the address may have gone to another host. */
const GONE_AFTER_MS = 300_000;
/** The options of `net.connect`'s own lookups. */
const lookupOptions = () =>
  ({ all: true, hints: process.platform === 'win32' ? 0 : builtin('dns').ADDRCONFIG }) as const;

type Answer = LookupAddress[] | NodeJS.ErrnoException;

/** The two places where a lookup can run. Neither rejects. */
export interface Resolvers {
  here(host: string): Promise<Answer>;
  /** @param isAwaited whether the lookup keeps this process alive @returns undefined if no child process could answer */
  apart(host: string, isAwaited: boolean): Promise<Answer | undefined>;
}

interface Name {
  addresses?: LookupAddress[] | undefined;
  pending?: { readonly since: number; readonly answer: Promise<Answer> } | undefined;
  error?: Error | undefined;
  goneSince?: number | undefined;
  wasSlow?: boolean;
}

export class HostNames {
  readonly #resolvers: Resolvers;
  readonly #environment: Environment;
  readonly #names = new LRUCache<string, Name>({ max: NAMES_MAX });
  /** The lookups that wait to run in this process. */
  readonly #waiting = new Map<(answer: Answer) => void, string>();
  #isResolving = false;

  constructor(resolvers: Resolvers, environment: Environment) {
    this.#resolvers = resolvers;
    this.#environment = environment;
  }

  async resolve(host: string): Promise<Answer> {
    const name = this.#names.get(host) ?? {};
    this.#names.set(host, name);
    name.pending ??= { since: this.#environment.monotonic(), answer: this.#refresh(host, name) };
    const { since, answer } = name.pending;
    const { addresses } = name;
    if (addresses === undefined) return answer;
    return new Promise((resolve) => {
      const leftMs = Math.max(0, since + FRESH_WAIT_MS - this.#environment.monotonic());
      const timer = this.#environment.after(leftMs, () => resolve(addresses));
      void answer.then(resolve).then(() => this.#environment.cancel(timer));
    });
  }

  /** What is wrong with the lookups of a name, as a clause to append to a failed connection's message. Empty if nothing is. */
  problem(host: string): string {
    const { pending, addresses, error } = this.#names.peek(host) ?? {};
    const waitedMs = pending ? Math.round(this.#environment.monotonic() - pending.since) : 0;
    const used = addresses ? `, so its last address ${addresses[0]!.address} was used` : '';
    if (waitedMs >= FRESH_WAIT_MS)
      return `; the lookup of ${host} has no answer after ${waitedMs} ms${used}. Check the name servers`;
    return error && addresses ? `; the lookup failed (${error.message})${used}` : '';
  }

  async #refresh(host: string, name: Name): Promise<Answer> {
    const answer = await this.#ask(host, name);
    const now = this.#environment.monotonic();
    name.wasSlow = now - name.pending!.since >= SLOW_MS;
    name.pending = undefined;
    name.error = Array.isArray(answer) ? undefined : answer;
    name.goneSince = !Array.isArray(answer) && answer.code === 'ENOTFOUND' ? (name.goneSince ?? now) : undefined;
    if (Array.isArray(answer)) name.addresses = answer;
    else if (now - (name.goneSince ?? now) >= GONE_AFTER_MS) name.addresses = undefined;
    return name.addresses ?? answer;
  }

  #ask(host: string, { wasSlow, addresses }: Name): Promise<Answer> {
    return new Promise((resolve) => {
      const done = (answer: Answer): void => {
        this.#environment.cancel(timer);
        resolve(answer);
      };
      const timer = this.#environment.after(wasSlow ? 0 : SLOW_MS, async () => {
        const isRunning = !this.#waiting.delete(done) && !wasSlow;
        const answer = await this.#resolvers.apart(host, addresses === undefined);
        if (answer !== undefined) done(answer);
        else if (!isRunning) done(await this.#resolvers.here(host));
      });
      if (wasSlow) return;
      this.#waiting.set(done, host);
      if (!this.#isResolving) void this.#resolveWaiting();
    });
  }

  async #resolveWaiting(): Promise<void> {
    this.#isResolving = true;
    for (const [done, host] of this.#waiting) {
      this.#waiting.delete(done);
      done(await this.#resolvers.here(host));
    }
    this.#isResolving = false;
  }
}

const childScript =
  (): string => `require('dns').lookup(process.argv[1], ${JSON.stringify(lookupOptions())}, (error, all) =>
  require('fs').writeSync(1, JSON.stringify(all ?? { code: error.code, message: error.message })))`;
let children = 0;

function lookupInChild(host: string, isAwaited: boolean): Promise<Answer | undefined> {
  // In Electron or a single executable, `execPath` would start the application again.
  if (!/^node(js|-?\d+)?(\.exe)?$/.test(basename(process.execPath)) || children >= CHILDREN_MAX)
    return Promise.resolve(undefined);
  children += 1;
  return new Promise<string>((resolve) => {
    const options = { env: { ...process.env, NODE_OPTIONS: '' }, windowsHide: true };
    const args = [`--dns-result-order=${builtin('dns').getDefaultResultOrder()}`, '-e', childScript(), '--', host];
    const child = builtin('child_process').execFile(process.execPath, args, options, (_, output) => {
      systemEnvironment.cancel(timer);
      resolve(output);
    });
    const timer = systemEnvironment.after(CHILD_TIMEOUT_MS, () => {
      resolve(JSON.stringify({ code: 'EAI_AGAIN', message: `no answer for ${host} within ${CHILD_TIMEOUT_MS} ms` }));
      child.kill('SIGKILL');
    });
    timer.unref();
    if (!isAwaited) for (const handle of [child, ...child.stdio.map((stream) => stream as Socket)]) handle.unref();
  })
    .then((output): Answer => {
      const answer = JSON.parse(output) as Answer;
      return Array.isArray(answer) ? answer : Object.assign(new Error(answer.message), answer);
    })
    .catch(() => undefined)
    .finally(() => (children -= 1));
}

function lookupHere(host: string): Promise<Answer> {
  return new Promise<Answer>((resolve) =>
    builtin('dns').lookup(host, lookupOptions(), (error, all) => resolve(error ?? all)),
  ).catch((error: Error) => error);
}

/** One for the whole process, like the threads that it protects. */
export const hostNames: HostNames = new HostNames({ here: lookupHere, apart: lookupInChild }, systemEnvironment);

/** The `lookup` option for sockets and HTTP agents. */
export const lookup: LookupFunction = (host, { all }, callback) => {
  void hostNames.resolve(host).then((answer) => {
    if (!Array.isArray(answer)) callback(answer, []);
    else if (all) callback(null, answer);
    else callback(null, answer[0]!.address, answer[0]!.family);
  });
};
