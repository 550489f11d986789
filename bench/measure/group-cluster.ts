/**
 * Three `varve node` processes with one topic of many partitions. Elections are read from the nodes' logs, since polling would
 * add load.
 */
import { readFileSync } from 'node:fs';
import { type LaunchedCluster, launchCluster } from '../../harness/cluster/launcher.js';
import { type ServerProcess, untilReady } from '../../harness/server-process.js';
import { untilSilent } from '../cluster/silence.js';
import type { Workspace } from '../machine/workspace.js';

export const TOPIC = 'groups';
/** The leader balancing delay is short, so that leadership is balanced quickly. */
const BALANCE_AFTER_MS = 2000;
const READY = '"msg":"ready"';

export class GroupCluster {
  readonly groups: number;
  readonly nodes: readonly ServerProcess[];
  readonly brokers: readonly string[];

  private constructor(groups: number, { nodes, brokers }: LaunchedCluster) {
    this.groups = groups;
    this.nodes = nodes;
    this.brokers = brokers;
  }

  static async start(groups: number, workspace: Workspace): Promise<GroupCluster> {
    const flags = ['--topic', `${TOPIC}:partitions=${groups}`, '--balance-after-ms', `${BALANCE_AFTER_MS}`];
    return new GroupCluster(groups, await launchCluster({ ...workspace, flags }));
  }

  /** Resolves when the last election of each partition was won by a node that is up. */
  led(): Promise<void> {
    return untilReady('leaders', this.nodes, async () => {
      const leaders = new Map<string, { readonly node: ServerProcess; readonly term: number }>();
      for (const node of this.nodes) {
        for (const line of readFileSync(node.logFile, 'utf8').split('\n')) {
          if (!line.includes('"role":"leader"') || !line.includes(`"${TOPIC}-`) || !line.endsWith('}')) continue;
          const { partition, term } = JSON.parse(line) as { partition: string; term: number };
          if (term > (leaders.get(partition)?.term ?? 0)) leaders.set(partition, { node, term });
        }
      }
      const led = [...leaders.values()].filter(({ node }) => node.isRunning).length;
      if (led < this.groups) throw new Error(`${this.groups - led} of ${this.groups} partitions have none`);
    });
  }

  /** Resolves when no node has logged anything for a while: elections, the spreading of leaders and checkpoints are over. */
  settled(): Promise<void> {
    return untilSilent(this.nodes);
  }

  /** Starts a node that was killed; resolves when it serves again. */
  restart(node: ServerProcess): Promise<void> {
    const before = node.timesLogged(READY);
    return node.start().logged(READY, before + 1);
  }
}
