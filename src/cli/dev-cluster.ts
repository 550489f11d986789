/**
 * Supervises the nodes of `varve dev`. Each is a child process with a data folder, a log and an IPC channel
 * (dev-link.ts). A node killed from outside is restarted, so that users can try a failover. Any other exit is a
 * failure.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { accessSync, closeSync, constants, fstatSync, mkdirSync, openSync, readdirSync, readFileSync } from 'node:fs';
import { join, resolve as absolute } from 'node:path';
import { pathToFileURL } from 'node:url';
import { VarveError } from '../errors/errors.js';
import { formatAddress, type HostAndPort } from '../input/address.js';
import {
  DEV_NODE_VARIABLE,
  type DevAction,
  type DevNode,
  type DevReply,
  type DevRequest,
  type DevService,
  EXIT_MARK,
  STOP_MS,
} from './dev-link.js';
import { choosePorts, type Ports } from './dev-ports.js';
import { type DevSettings, listenerFlags, NATIVE } from './dev-settings.js';

export interface DevEvents {
  /** Called when a node has started or stopped. */
  onChange(sentence: string): void;
  onWarning(sentence: string): void;
}

interface NodeProcess {
  readonly child: ChildProcess;
  readonly exited: Promise<void>;
  state: DevNode['state'];
}

const CLUSTER_ID = 'dev';
const LAST_WORDS_LINES = 3;

export class DevCluster {
  /** Rejects when a node ended by itself or the declarations were refused; never resolves. */
  readonly failed: Promise<never>;
  readonly #program: string;
  readonly #settings: DevSettings;
  readonly #folder: string;
  readonly #events: DevEvents;
  readonly #nodes = new Map<number, NodeProcess>();
  #ports: Ports = {};
  #phase: 'starting' | 'running' | 'stopping' = 'starting';
  #fail!: (error: VarveError) => void;
  #onAllReady = (): void => {};

  /** @param program the compiled `main.js` of the command @param folder holds `n1`, `n1.log`, `n2` … and `objects` */
  constructor(program: string, settings: DevSettings, folder: string, events: DevEvents) {
    this.#program = program;
    this.#settings = settings;
    this.#folder = folder;
    this.#events = events;
    this.failed = new Promise((_, reject) => {
      this.#fail = reject;
    });
    this.failed.catch(() => {});
  }

  get pids(): number[] {
    return Array.from(this.#nodes.values(), ({ child }) => child.pid!);
  }

  /** Where clients connect, by listener name, with one address for each node. */
  get addresses(): Record<string, HostAndPort[]> {
    const { advertise: host } = this.#settings;
    return Object.fromEntries(
      Object.entries(this.#ports).map(([name, ports]) => [name, ports.map((port) => ({ host, port }))]),
    );
  }

  /**
   * Resolves when every node serves its clients, and the declarations are applied.
   * @throws VarveError INVALID_CONFIG if the folder cannot be used or a port is taken; the errors of `failed`
   */
  async start(): Promise<void> {
    const isNew = this.#checkFolder();
    // Check ports only for a new folder. If another `varve dev` uses the folder, the nodes report that more clearly.
    this.#ports = await choosePorts(this.#settings, { mustBeFree: isNew });
    if (this.#phase === 'stopping') return;
    const ready = new Promise<void>((resolve) => {
      this.#onAllReady = resolve;
    });
    for (let id = 1; id <= this.#settings.nodes; id++) this.#start(id);
    try {
      await Promise.race([ready, this.failed]);
    } catch (error) {
      await this.stop();
      if (!String(error).includes('DIRECTORY_LOCKED')) await choosePorts(this.#settings, { mustBeFree: true });
      throw error;
    }
  }

  /** Shuts all nodes down cleanly and concurrently. */
  async stop(): Promise<void> {
    this.#phase = 'stopping';
    const nodes = [...this.#nodes.values()];
    for (const { child } of nodes) {
      child.stdin!.destroy();
      if (child.connected) child.disconnect();
    }
    const timer = setTimeout(() => {
      for (const { child } of nodes) child.kill('SIGKILL');
    }, STOP_MS);
    await Promise.all(nodes.map(({ exited }) => exited));
    clearTimeout(timer);
  }

  /** @returns whether the folder holds no cluster yet */
  #checkFolder(): boolean {
    const folder = this.#folder;
    const { nodes } = this.#settings;
    try {
      mkdirSync(folder, { recursive: true });
      accessSync(folder, constants.W_OK);
    } catch (error) {
      const message = `${folder} cannot be used: ${(error as Error).message}. Choose another --data`;
      throw new VarveError('INVALID_CONFIG', message, { cause: error });
    }
    const found = readdirSync(folder).filter((name) => /^n\d(\.log)?$/.test(name));
    const size = new Set(found.map((name) => name[1])).size;
    if (found.some((name) => !name.endsWith('.log')) && size !== nodes) {
      const message = `${folder} holds a cluster of ${size}, not ${nodes}: use --nodes ${size}, choose another --data, or delete the folder`;
      throw new VarveError('INVALID_CONFIG', message);
    }
    return size === 0;
  }

  #flagsOf(id: number): string[] {
    const { bind, peerHost, advertise, isExposed, topics } = this.#settings;
    const { [NATIVE]: native, ...listeners } = this.#ports;
    const at = (host: string, ports: readonly number[]): string => formatAddress({ host, port: ports[id - 1]! });
    return [
      ...['--id', String(id), '--cluster-id', CLUSTER_ID, '--format-if-missing'],
      ...['--data', absolute(this.#folder, `n${id}`), '--listen', at(bind, native!)],
      ...['--peers', native!.map((port, i) => `${i + 1}@${formatAddress({ host: peerHost, port })}`).join(',')],
      ...['--object-store', pathToFileURL(join(this.#folder, 'objects')).href],
      ...(advertise === peerHost ? [] : ['--advertise', at(advertise, native!)]),
      ...(isExposed ? ['--allow-plaintext', '--allow-anonymous'] : []),
      ...topics.flatMap((topic) => ['--topic', topic]),
      ...Object.entries(listeners).flatMap(([name, ports]) => listenerFlags(this.#settings, name, at(bind, ports))),
    ];
  }

  #start(id: number): void {
    const logPath = join(this.#folder, `n${id}.log`);
    const log = openSync(logPath, 'a');
    const logStart = fstatSync(log).size;
    const child = spawn(process.execPath, [this.#program, 'node', ...this.#flagsOf(id)], {
      stdio: ['pipe', 'ignore', log, 'ipc'],
      env: { ...process.env, VARVE_DISK: process.env['VARVE_DISK'] || 'auto', [DEV_NODE_VARIABLE]: '1' },
      // Keep Ctrl-C from the nodes, since the child command may need them while it cleans up. On Windows, `windowsHide` does that.
      detached: process.platform !== 'win32',
      windowsHide: true,
    });
    closeSync(log);
    const exited = new Promise<void>((resolve) => {
      child.once('exit', (code, signal) => {
        resolve();
        this.#onExit(id, code, signal, () => readFileSync(logPath).toString('utf8', logStart));
      });
      child.on('error', (cause) => {
        resolve();
        this.#fail(new VarveError('CLOSED', `cannot run node ${id}: ${cause.message}`, { cause }));
      });
    });
    const node: NodeProcess = { child, exited, state: 'starting' };
    this.#nodes.set(id, node);
    // A write fails only if the child has ended, which 'exit' reports.
    child.stdin!.on('error', () => {});
    const service = this.#serviceFor(id, node);
    child.on('message', async (request: DevRequest) => child.send(await replyTo(request, service), () => {}));
  }

  #serviceFor(id: number, node: NodeProcess): DevService {
    return {
      setup: () => ({ plan: this.#settings.plan, isFirstStart: this.#phase === 'starting' }),
      ready: (ports, warnings) => {
        if (node.state !== 'starting') return;
        node.state = 'running';
        // A node keeps the free port that it has chosen across restarts.
        for (const [name, port] of Object.entries(ports)) this.#ports[name]![id - 1] = port;
        for (const warning of warnings) this.#events.onWarning(warning);
        if (this.#phase === 'running') this.#events.onChange(`node ${id} is back, pid ${node.child.pid}`);
        if (this.#phase !== 'starting' || this.#running() < this.#settings.nodes) return;
        this.#phase = 'running';
        this.#onAllReady();
      },
      refused: ({ code, message }) => this.#fail(new VarveError(code, message)),
      control: (action, target) => this.#control(action, target),
      nodes: () => Array.from(this.#nodes, ([each, { state }]) => ({ id: each, state })),
    };
  }

  #running(): number {
    return [...this.#nodes.values()].filter(({ state }) => state === 'running').length;
  }

  async #control(action: DevAction, id: number): Promise<void> {
    const node = this.#nodes.get(id);
    const refusal = (why: string): VarveError =>
      new VarveError('INVALID_ARGUMENT', `cannot ${action} node ${id}: ${why}`);
    if (node === undefined) throw refusal(`the nodes are 1 to ${this.#nodes.size}`);
    if (this.#phase !== 'running') throw refusal(`the cluster is ${this.#phase}`);
    const { child, state } = node;
    if (!STATES_FOR[action].includes(state)) throw refusal(`it is ${state}`);
    if ((action === 'kill' || action === 'freeze') && state === 'running' && this.#running() === 1)
      throw refusal('no other node is running, so none could bring it back');
    this.#events.onChange(`${action} of node ${id} was requested`);
    if (action === 'freeze') {
      node.state = 'frozen';
      child.send('freeze', () => {});
    } else if (action === 'resume') {
      node.state = 'running';
      child.stdin!.write('\n');
    } else {
      node.state = 'killed';
      child.kill('SIGKILL');
      await node.exited;
      if (action === 'restart' && this.#phase === 'running' && this.#nodes.get(id) === node) this.#start(id);
    }
  }

  #onExit(id: number, code: number | null, signal: NodeJS.Signals | null, readLog: () => string): void {
    const { state } = this.#nodes.get(id)!;
    if (this.#phase === 'stopping' || state === 'killed') return;
    const log = readLog();
    const isKilled = process.platform === 'win32' ? !log.includes(EXIT_MARK) : signal !== null;
    // Do not restart a node that crashed during startup, since it would crash again.
    if (isKilled && (state !== 'starting' || signal === 'SIGKILL')) {
      this.#events.onChange(`node ${id} was killed${signal === null ? '' : ` by ${signal}`}; restarting it`);
      this.#start(id);
    } else if (code === 0 && this.#phase === 'running') {
      // A node handles SIGTERM and SIGINT by closing, and ends with 0 for no other reason while its channel is open.
      this.#events.onChange(`node ${id} was stopped by a signal; restarting it`);
      this.#start(id);
    } else {
      this.#fail(
        new VarveError('CLOSED', `node ${id} exited unexpectedly (${signal ?? `code ${code}`}): ${lastWords(log)}`),
      );
    }
  }
}

const STATES_FOR: Readonly<Record<DevAction, readonly DevNode['state'][]>> = {
  kill: ['starting', 'running', 'frozen'],
  freeze: ['running'],
  resume: ['frozen'],
  restart: ['starting', 'running', 'frozen', 'killed'],
};

async function replyTo({ id, name, args }: DevRequest, service: DevService): Promise<DevReply> {
  try {
    return { id, result: await Reflect.apply(service[name], service, args) };
  } catch (error) {
    const code = error instanceof VarveError ? error.code : 'INVARIANT_BROKEN';
    return { id, failure: { code, message: (error as Error).message } };
  }
}

function lastWords(log: string): string {
  const lines = log.replace(`${EXIT_MARK}\n`, '').trimEnd().split('\n').slice(-LAST_WORDS_LINES);
  // Prefer the node's final error: other lines may come from another process that uses the folder.
  return lines.findLast((line) => line.startsWith('varve: ')) ?? lines.join('\n');
}
