/**
 * Connects many sockets to two servers and fetches them. One server is killed, and its sockets recover on the survivor. Then that is
 * killed, and all recover on a newcomer, which starts after the traffic. Each socket misses one event among the unrelated ones.
 */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { io, type Socket } from 'socket.io-client';
import { Cleanup } from '../../../harness/cleanup.js';
import { compiled } from '../../../harness/package-root.js';
import { threadCpuMs } from '../../../harness/process-cost.js';
import { startNode } from './backends.js';
import type { Command } from './socket-server.js';

export interface RecoveryCost {
  readonly sockets: number;
  /** The CPU time of the Socket.IO server and the node together. */
  readonly cpuMs: number;
  readonly elapsedMs: number;
}

interface Host {
  readonly child: ChildProcess;
  readonly uri: string;
}

/** Clients that connect at a time, which is less than a listener's backlog. */
const CONNECTING = 500;
/** Not written inside the call, where the bundler would take it for a part of the package. */
const SERVER = 'bench/measure/adapters/socket-server.js';
const BROWSER = { 'user-agent': 'u'.repeat(120), cookie: 'c'.repeat(300) };

export async function measureRecovery(
  count: number,
  unrelated: number,
): Promise<{ fetchMs: number; survivor: RecoveryCost; newcomer: RecoveryCost }> {
  const cleanup = new Cleanup();
  const { brokers, pid } = await startNode(cleanup);
  const startHost = async (): Promise<Host> => {
    const args = [compiled(SERVER), ...brokers];
    const child = cleanup.spawn(process.execPath, args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
    return { child, uri: `http://127.0.0.1:${(await once(child, 'message'))[0]}` };
  };
  const recover = async (clients: readonly Socket[], host: Host): Promise<RecoveryCost> => {
    const missed = clients.map(() => 0);
    for (const [i, client] of clients.entries()) client.off('missed').on('missed', () => missed[i]!++);
    const cpuMs = (): number => threadCpuMs(host.child.pid!) + threadCpuMs(pid);
    const before = { cpuMs: cpuMs(), at: performance.now() };
    await connectAll(clients, host);
    assert.equal(clients.filter(({ recovered }, i) => recovered && missed[i] === 1).length, clients.length);
    return { sockets: clients.length, cpuMs: cpuMs() - before.cpuMs, elapsedMs: performance.now() - before.at };
  };

  const [first, second] = await Promise.all([startHost(), startHost()]);
  const options = {
    transports: ['websocket'],
    forceNew: true,
    autoConnect: false,
    reconnection: false,
    extraHeaders: BROWSER,
  };
  const all = Array.from({ length: count }, () => io(first.uri, { ...options }));
  const half = all.slice(0, count / 2);
  await connectAll(half, first);
  await connectAll(all.slice(half.length), second);
  const ids = all.map(({ id }) => id!);
  const fetchStart = performance.now();
  assert.equal(await tell(first, 'fetch'), count);
  const fetchMs = performance.now() - fetchStart;

  await kill(first, half);
  await tell(second, { ids: ids.slice(0, half.length), unrelated });
  const survivor = await recover(half, second);

  const sender = await startHost();
  await kill(second, all);
  await tell(sender, { ids, unrelated });
  const newcomer = await recover(all, await startHost());
  await cleanup.finish();
  return { fetchMs, survivor, newcomer };
}

async function tell({ child }: Host, command: Command): Promise<number> {
  child.send(command);
  return (await once(child, 'message'))[0];
}

async function kill({ child }: Host, clients: readonly Socket[]): Promise<void> {
  child.kill('SIGKILL');
  await Promise.all(clients.map((client) => new Promise((resolve) => client.once('disconnect', resolve))));
}

async function connectAll(clients: readonly Socket[], { uri }: Host): Promise<void> {
  const waiting = clients.values();
  const work = async (): Promise<void> => {
    for (const client of waiting) {
      Object.assign(client.io, { uri });
      await new Promise((resolve, reject) => client.connect().once('welcome', resolve).once('connect_error', reject));
    }
  };
  await Promise.all(Array.from({ length: CONNECTING }, work));
}
