/**
 * Three `varve node` processes with one topic of many partitions. When a partition got which leader is read from the logs that
 * the nodes write: to ask them would be work for them.
 */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../../src/errors.js';
import type { Cleanup } from '../../harness/cleanup.js';
import { freePorts } from '../../harness/free-ports.js';
import { NodeProcess } from '../../harness/node-process.js';
import { compiled } from '../../harness/package-root.js';

const IDS = [1, 2, 3] as const;
export const TOPIC = 'groups';
const GIVE_UP_MS = 120_000;
const POLL_MS = 100;
/** Each node leads a third of the groups soon. */
const BALANCE_AFTER_MS = 2000;
/** Longer than the time between two checkpoints. */
const SETTLED_MS = 7000;

interface Election {
  readonly partition: string;
  readonly node: number;
  readonly term: number;
  /** Milliseconds since 1970. */
  readonly time: number;
}

export class GroupCluster {
  readonly groups: number;
  readonly nodes: readonly NodeProcess[];
  readonly brokers: readonly string[];

  private constructor(groups: number, nodes: readonly NodeProcess[], ports: readonly number[]) {
    this.groups = groups;
    this.nodes = nodes;
    this.brokers = ports.map((port) => `127.0.0.1:${port}`);
  }

  /** @param program the `varve` command of the build to run */
  static async start(
    groups: number,
    folder: string,
    cleanup: Cleanup,
    program: string = compiled('src/cli/main.js'),
  ): Promise<GroupCluster> {
    const ports = await freePorts(IDS.length);
    const peers = IDS.map((id, i) => `${id}@127.0.0.1:${ports[i]}`).join(',');
    const nodes = IDS.map((id, i) => {
      const place = ['--data', join(folder, `node-${id}`), '--listen', `127.0.0.1:${ports[i]}`, '--format-if-missing'];
      const who = ['--id', `${id}`, '--cluster-id', 'varve-groups', '--peers', peers];
      const groupsOfAll = ['--topic', `${TOPIC}:partitions=${groups}`, '--balance-after-ms', `${BALANCE_AFTER_MS}`];
      const args = ['node', ...who, ...place, ...groupsOfAll];
      return new NodeProcess({ id, program, args, folder }, cleanup);
    });
    for (const node of nodes) node.start();
    return new GroupCluster(groups, nodes, ports);
  }

  node(id: number): NodeProcess {
    return this.nodes[id - 1]!;
  }

  /** Who leads each partition, once all of them have a leader that is up. */
  async leaders(): Promise<ReadonlyMap<string, Election>> {
    const deadline = performance.now() + GIVE_UP_MS;
    for (;;) {
      const leaders = this.#elections();
      if (leaders.size === this.groups && [...leaders.values()].every(({ node }) => this.node(node).isRunning)) {
        return leaders;
      }
      if (performance.now() > deadline) {
        throw new VarveError('TIMEOUT', `${this.groups - leaders.size} of ${this.groups} groups got no leader`);
      }
      await delay(POLL_MS);
    }
  }

  /** Resolves when no node has logged anything for a while: elections, the spreading of leaders and checkpoints are over. */
  async settled(): Promise<void> {
    let bytes = -1;
    let since = performance.now();
    while (performance.now() - since < SETTLED_MS) {
      const now = this.nodes.reduce((sum, { logFile }) => sum + statSync(logFile).size, 0);
      if (now !== bytes) since = performance.now();
      bytes = now;
      await delay(POLL_MS);
    }
  }

  /** Starts a node that was killed; resolves when it serves again. */
  async restart(id: number): Promise<void> {
    const { logFile } = this.node(id);
    const starts = (): number => readFileSync(logFile, 'utf8').split('"msg":"ready"').length;
    const before = starts();
    const deadline = performance.now() + GIVE_UP_MS;
    this.node(id).start();
    while (starts() === before) {
      if (performance.now() > deadline) throw new VarveError('TIMEOUT', `node ${id} did not come back`);
      await delay(POLL_MS);
    }
  }

  /** The sum of all partitions' terms, which rises with every election. */
  terms(): number {
    return [...this.#elections().values()].reduce((sum, { term }) => sum + term, 0);
  }

  /** The last election of each partition. */
  #elections(): Map<string, Election> {
    const leaders = new Map<string, Election>();
    for (const { id, logFile } of this.nodes) {
      for (const line of readFileSync(logFile, 'utf8').split('\n')) {
        if (!line.includes('"role":"leader"') || !line.includes(`"${TOPIC}-`) || !line.endsWith('}')) continue;
        const { partition, term, time } = JSON.parse(line) as Election;
        if (term > (leaders.get(partition)?.term ?? 0)) leaders.set(partition, { partition, node: id, term, time });
      }
    }
    return leaders;
  }
}
