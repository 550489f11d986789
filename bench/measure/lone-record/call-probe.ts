/**
 * Preloaded into a node: counts promises, calls into the addon, and the Raft messages and frames that the node sends. The hooks
 * slow the node down and allocate, so nothing else is measured on it.
 *
 * The node may be of another checkout, so its modules are found from the program's path, `dist/src/cli/main.js`.
 */
import { pathToFileURL } from 'node:url';
import { promiseHooks } from 'node:v8';
import type { Message } from '../../../src/raft/types.js';
import { reportOnSignal } from './counts.js';

type Methods = Record<string, unknown>;

const counts: Record<string, number> = {};

function add(name: string): void {
  counts[name] = (counts[name] ?? 0) + 1;
}

function countCalls(owner: Methods, method: string, nameOf: (args: readonly unknown[]) => string): void {
  const original = owner[method];
  if (typeof original !== 'function') throw new Error(`the probe cannot count ${method}: there is no such method`);
  owner[method] = function (this: unknown, ...args: unknown[]): unknown {
    add(nameOf(args));
    return original.apply(this, args);
  };
}

const moduleOf = (path: string) => import(new URL(`../${path}`, pathToFileURL(process.argv[1]!)).href);

// The addon comes first, because other modules keep references to its functions.
const addon: Methods = (await moduleOf('disk/addon.js')).addon();
for (const [name, value] of Object.entries(addon)) {
  if (typeof value === 'function') countCalls(addon, name, () => `addon calls: ${name}`);
}
const { PeerLink } = await moduleOf('cluster/wire/peer-link.js');
countCalls(PeerLink.prototype, 'send', ([, , message]) => `Raft messages sent: ${(message as Message).type}`);
const { Connection } = await moduleOf('rpc/connection.js');
for (const method of ['send', 'sendWith', 'requestWith', 'reply']) {
  countCalls(Connection.prototype, method, () => 'frames sent');
}
promiseHooks.onInit(() => add('promises'));
reportOnSignal(() => counts);
