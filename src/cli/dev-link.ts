/**
 * A node's end of its IPC channel to `varve dev`. The channel replaces signals, which Windows lacks. The node stops
 * when the channel closes, even if `varve dev` was killed, and freezes on a message.
 */
import { readSync, writeSync } from 'node:fs';
import { whenInView, whenLeadersKnown } from '../topic-access/view-waits.js';
import type { Node } from '../cluster/node/node.js';
import { applyDeclarations, listenerOptionsFor } from '../declarations/apply.js';
import type { Plan } from '../declarations/declarations.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import type { NodeSettings } from './settings.js';

/** A fault or repair that `varve dev` applies to a node. A killed node stays down until it is restarted. */
export type DevAction = 'kill' | 'freeze' | 'resume' | 'restart';

export interface DevNode {
  readonly id: number;
  readonly state: 'starting' | 'running' | 'frozen' | 'killed';
}

export interface DevSetup {
  readonly plan: Plan;
  /** True when the whole cluster is starting, false when only this node restarts. */
  readonly isFirstStart: boolean;
}

export interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
}

/** The requests that a node can send to `varve dev`. */
export interface DevService {
  setup(): DevSetup;
  /** @param ports the node's ports, by listener name */
  ready(ports: Readonly<Record<string, number>>, warnings: readonly string[]): void;
  /** Reports that the declared topics, users and other definitions cannot be applied. */
  refused(failure: Failure): void;
  control(action: DevAction, nodeId: number): Promise<void>;
  nodes(): DevNode[];
}

export interface DevRequest {
  readonly id: number;
  readonly name: keyof DevService;
  readonly args: readonly unknown[];
}

export type DevReply = { readonly id: number; readonly result?: unknown; readonly failure?: Failure };

/** The environment variable that marks a process as a node of `varve dev`. */
export const DEV_NODE_VARIABLE = 'VARVE_DEV_NODE';
/** The line logged by a node that exits by itself. On Windows, nothing else distinguishes that from a kill. */
export const EXIT_MARK = '{"msg":"exiting"}';
export const STOP_MS = 10_000;
const FORMING_MS = 60_000;

/** The node's link to `varve dev`; undefined if this process was not started by `varve dev`. */
export function devLink(): DevLink | undefined {
  return process.env[DEV_NODE_VARIABLE] === undefined || process.send === undefined ? undefined : new DevLink();
}

export class DevLink {
  /** Resolves when the node is to stop. */
  readonly ended: Promise<'disconnect'>;
  readonly #waiting = new Map<number, (reply: DevReply) => void>();
  #nextId = 0;
  #brokers: readonly string[] = [];
  #setup: DevSetup | undefined;

  constructor() {
    this.ended = new Promise((resolve) => {
      if (process.connected) process.once('disconnect', () => resolve('disconnect'));
      else resolve('disconnect');
    });
    // Exit if stopping hangs, since `varve dev` may no longer be there to kill the node.
    void this.ended.then(() => setTimeout(() => process.exit(1), STOP_MS));
    process.on('exit', () => writeSync(2, `${EXIT_MARK}\n`));
    process.on('message', (message: DevReply | 'freeze') => {
      if (message === 'freeze') freeze();
      else this.#waiting.get(message.id)?.(message);
    });
  }

  /** Adds the declared users and virtual hosts to the listeners' options. */
  async configure(settings: NodeSettings): Promise<NodeSettings> {
    this.#setup = await Promise.race([this.#ask('setup'), this.ended.then(() => process.exit(0))]);
    const { plan } = this.#setup;
    this.#brokers = settings.brokers.map(({ row }) => row.name);
    const brokers = settings.brokers.map(({ row, options }) => {
      return { row, options: { ...options, ...listenerOptionsFor(plan, row.name) } };
    });
    return { ...settings, brokers };
  }

  /** Tells `varve dev` when the node can serve its clients. Node 1 applies the declarations first. Never rejects. */
  async started(node: Node, listeners: ReadonlyMap<string, { readonly port: number }>): Promise<void> {
    const { plan, isFirstStart } = this.#setup!;
    const ports = Object.fromEntries(Array.from(listeners, ([name, { port }]) => [name, port]));
    try {
      const warnings = isFirstStart ? await formed(node, this.#brokers) : [];
      const isFirstNode = isFirstStart && node.options.nodeId === 1;
      if (isFirstNode) await applyDeclarations(node, plan, this.#brokers);
      await this.#ask('ready', ports, isFirstNode ? warnings : []);
    } catch (error) {
      const { code, message } =
        error instanceof VarveError ? error : { code: 'INVARIANT_BROKEN' as const, message: String(error) };
      await this.#ask('refused', { code, message });
    }
  }

  /** @throws VarveError INVALID_ARGUMENT if there is no such node, or the action does not fit its state */
  control(action: DevAction, nodeId: number): Promise<void> {
    return this.#ask('control', action, nodeId);
  }

  nodes(): Promise<DevNode[]> {
    return this.#ask('nodes');
  }

  /** Sends a request to `varve dev`. The promise never settles once the IPC channel has ended. */
  #ask<Name extends keyof DevService>(
    name: Name,
    ...args: Parameters<DevService[Name]>
  ): Promise<Awaited<ReturnType<DevService[Name]>>> {
    const id = this.#nextId++;
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, ({ result, failure }) => {
        this.#waiting.delete(id);
        if (failure === undefined) resolve(result as Awaited<ReturnType<DevService[Name]>>);
        else reject(new VarveError(failure.code, failure.message));
      });
      process.send!({ id, name, args } satisfies DevRequest, () => {});
    });
  }
}

/** Blocks the thread until `varve dev` writes a byte or exits. Unlike SIGSTOP, this cannot leave a frozen orphan. */
function freeze(): void {
  for (;;) {
    try {
      readSync(0, Buffer.alloc(1));
      return;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EINTR') return;
    }
  }
}

/** Waits until the node's metadata lists all nodes and leaders. @returns a warning for each declared topic that was deleted */
async function formed(node: Node, brokers: readonly string[]): Promise<string[]> {
  const { cluster, options } = node;
  await cluster.sync({ timeoutMs: FORMING_MS });
  await whenInView(node, FORMING_MS, () => {
    const known = cluster.view.nodes.filter(
      ({ isUp, advertised }) => isUp && brokers.every((name) => name in advertised),
    );
    return known.length >= options.peers.length;
  });
  await Promise.all(cluster.view.topics.map(({ name }) => whenLeadersKnown(node, name, FORMING_MS)));
  const deleted = options.topics.filter(({ name }) => cluster.view.topic(name) === undefined);
  return deleted.map(
    ({ name }) => `topic "${name}" was deleted in an earlier run: create it with "varve topic create ${name}"`,
  );
}
