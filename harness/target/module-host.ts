/**
 * The process that runs a target module and its clients, for `TargetModule`. The module may spin, exit or leak sockets here without
 * keeping the run from cleaning up.
 */
import { randomBytes } from 'node:crypto';
import { createHistogram } from 'node:perf_hooks';
import { pathToFileURL } from 'node:url';
import { inspect } from 'node:util';
import { identifiedValue, identityOf, LOAD_VERSION } from '../identified-value.js';
import { signalFamily } from '../process-family.js';
import {
  type AnyClient,
  ContractError,
  checkClient,
  checkCommand,
  checkDeliveries,
  checkOffset,
  checkRecords,
  checkTarget,
  isQueue,
} from './checks.js';
import type { QueueTarget, Target, TargetContext, TargetDelivery } from './target.js';

export interface LoadShape {
  /** Sends in flight for each client. */
  readonly window: number;
  readonly recordBytes: number;
  readonly warmUpMs: number;
  readonly measureMs: number;
}

export interface Speed {
  readonly recordsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export interface Received {
  /** Names the delivery in `ack`. */
  readonly tag: number;
  readonly identity: string;
  readonly redelivered?: boolean | undefined;
}

export type Calls = typeof calls;
export type Reply =
  | { readonly id: number; readonly result?: unknown; readonly error?: string }
  | { readonly fatal: string };

const TEXT_BYTES = 4 * 1024 * 1024;
const url = pathToFileURL(process.argv[2]!).href;
const clients = new Map<number, Promise<AnyClient>>();
/** Each client's unacknowledged deliveries, by tag. */
const deliveries = new Map<number, Map<number, TargetDelivery>>();
const marks: number[] = [];
let tags = 0;
let loadVersion = LOAD_VERSION;
let target: Target | QueueTarget;

const connect = async (context: TargetContext): Promise<AnyClient> =>
  checkClient((await target.connect(context)) as AnyClient);

const calls = {
  async ping(): Promise<void> {},

  async import(version: number = LOAD_VERSION): Promise<ReturnType<typeof checkTarget>> {
    loadVersion = version;
    target = (await import(url)).default;
    return checkTarget(target);
  },

  async command(context: TargetContext): Promise<readonly (string | number)[]> {
    return checkCommand(await target.command(context));
  },

  async prepare(context: TargetContext): Promise<readonly (string | number)[] | undefined> {
    const line = await target.prepare?.(context);
    return Array.isArray(line) ? checkCommand(line, 'prepare') : undefined;
  },

  /** Has this process kill a node's processes if the run itself is killed. */
  async guard(mark: number): Promise<void> {
    marks.push(mark);
  },

  /** @returns whether the client is that of a queue */
  async connect(client: number, context: TargetContext): Promise<boolean> {
    clients.set(client, connect(context));
    deliveries.set(client, new Map());
    return isQueue(await clients.get(client)!);
  },

  async send(client: number, producer: string, sequence: number): Promise<number | undefined> {
    const connected = await clients.get(client)!;
    const offset = await connected.send(identifiedValue(producer, sequence, loadVersion).toString());
    return isQueue(connected) ? undefined : checkOffset(offset);
  },

  async receive(client: number): Promise<Received[]> {
    return checkDeliveries(await (await clients.get(client)!).receive()).map((delivery) => {
      deliveries.get(client)?.set(++tags, delivery);
      return {
        tag: tags,
        identity: identityOf(Buffer.from(delivery.value), loadVersion),
        redelivered: delivery.redelivered ?? undefined,
      };
    });
  },

  /** @returns whether the broker has confirmed the acknowledgement */
  async ack(client: number, tag: number): Promise<boolean> {
    const delivery = deliveries.get(client)!.get(tag)!;
    deliveries.get(client)!.delete(tag);
    return (await (await clients.get(client)!).ack(delivery)) === true;
  },

  async read(client: number, from: number): Promise<[offset: number, identity: string][]> {
    const records = checkRecords(await (await clients.get(client)!).read(from));
    return records.map(({ offset, value }) => [offset, identityOf(Buffer.from(value), loadVersion)]);
  },

  /** Closes a client, even one whose `connect` resolves after the caller has given up. */
  async close(client: number): Promise<void> {
    const connected = clients.get(client)!;
    clients.delete(client);
    deliveries.delete(client);
    await (await connected).close();
  },

  /** Benchmarks the target with a closed loop of random-text sends. It runs in this process, so that IPC is not measured. */
  async measure(contexts: readonly TargetContext[], shape: LoadShape): Promise<Speed> {
    const { window, recordBytes, warmUpMs, measureMs } = shape;
    const text = randomBytes(TEXT_BYTES + recordBytes).toString('base64');
    const producers = await Promise.all(contexts.map(connect));
    const latencyUs = createHistogram();
    const startMs = performance.now() + warmUpMs;
    const endMs = startMs + measureMs;
    let at = 0;
    let records = 0;
    const loop = async (producer: AnyClient): Promise<void> => {
      for (let sentMs = performance.now(); sentMs < endMs; ) {
        at = (at + recordBytes) % TEXT_BYTES;
        await producer.send(text.slice(at, at + recordBytes));
        const nowMs = performance.now();
        if (nowMs >= startMs) latencyUs.record(Math.max(1, Math.round((nowMs - sentMs) * 1000)));
        if (nowMs >= startMs && nowMs < endMs) records++;
        sentMs = nowMs;
      }
    };
    await Promise.all(producers.flatMap((producer) => Array.from({ length: window }, () => loop(producer))));
    const [p50Ms, p99Ms] = [latencyUs.percentile(50) / 1000, latencyUs.percentile(99) / 1000];
    return { recordsPerSecond: (1000 * records) / measureMs, p50Ms, p99Ms };
  },
};

/** Describes an error: its message, and the target module's line if the stack has one. */
function describe(error: unknown): string {
  if (!(error instanceof Error)) return inspect(error);
  const line = error.stack?.split(`${url}:`)[1]?.match(/^\d+/);
  return line ? `${error} (line ${line})` : `${error}`;
}

/** Whether an error indicates a bug in the module. Not every TypeError does: `fetch` reports a refused connection as one. */
function isBug(error: unknown): boolean {
  return error instanceof ReferenceError || /^TypeError: .* is not a (function|constructor)/.test(describe(error));
}

const reply = (message: Reply): void => void process.send!(message, () => {});

process.on('message', async ({ id, name, args }: { id: number; name: keyof Calls; args: unknown[] }) => {
  try {
    reply({ id, result: await Reflect.apply(calls[name], undefined, args) });
  } catch (error) {
    // Node.js does not report the location of a syntax error in an imported module.
    const hint = name === 'import' && error instanceof SyntaxError ? '; run the file with node to see where' : '';
    const message = `${name}() failed: ${describe(error)}${hint}`;
    if (error instanceof ContractError) reply({ fatal: error.message });
    else reply(isBug(error) ? { fatal: message } : { id, error: message });
  }
});
process.on('uncaughtException', (error) => {
  reply({ fatal: `uncaught ${describe(error)}. Connections will break: handle the client's 'error' events` });
});
process.on('disconnect', () => {
  for (const mark of marks) signalFamily('SIGKILL', mark);
  process.exit();
});
