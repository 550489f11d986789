/**
 * Injects one fault into servers under load, Varve's or another system's. The caller runs the load and reads it back.
 *
 *   load ── [the leader is cut off] ── kill -9 or power cut ── … ── restart
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Isolation } from '../../harness/cluster/cluster-network.js';
import type { PoweredDisks } from '../../harness/power/power-supply.js';
import type { ServerProcess } from '../../harness/server-process.js';
import { invariant } from '../../src/errors/errors.js';
import { type Fault, faultKind } from '../plan/fault.js';

export interface FaultTarget {
  readonly servers: readonly ServerProcess[];
  /** The disks whose power can be cut; a power cut needs them. */
  readonly power: PoweredDisks | undefined;
  /** Cuts the server with this index off from the others, but not from its clients. */
  isolate(server: number): Isolation;
}

export interface StruckLoad {
  /** Resolves when the load has run for long enough. */
  readonly loaded: Promise<unknown>;
  /** The index of the server that is the leader. */
  leader(): Promise<number>;
  /** Called right before the servers stop. */
  onStrike(): void;
}

export interface Blow {
  readonly struck: readonly ServerProcess[];
  readonly survivors: readonly ServerProcess[];
  /** Heals the network partition, if there was one, and restarts the killed servers. */
  restart(): void;
}

/** Injects a fault, and resolves when the affected servers are dead. @throws Error if the fault was not applied as it is described */
export async function inject(target: FaultTarget, fault: Fault, load: StruckLoad): Promise<Blow> {
  const { servers, power } = target;
  const kind = faultKind(fault);
  // Preparing a power cut is slow, so do it during the load if all nodes are hit. A leader fault must first find the leader.
  const indexes = kind.nodes === 'all' ? [...servers.keys()] : [await load.loaded.then(load.leader)];
  const struck = indexes.map((i) => servers[i]!);
  const isolation = kind.cutOffMs === undefined ? undefined : target.isolate(indexes[0]!);
  if (isolation !== undefined) await delay(kind.cutOffMs);
  const onStrike = async (): Promise<void> => {
    await load.loaded;
    for (const { failure } of servers) if (failure !== undefined) throw failure;
    load.onStrike();
  };
  if (kind.power) {
    invariant(power !== undefined, 'these servers were started without power cuts');
    await power.cut(new Map(indexes.map((i) => [i, servers[i]!])), onStrike);
  } else {
    await onStrike();
    await Promise.all(struck.map((server) => server.kill()));
  }
  isolation?.reset();
  return {
    struck,
    survivors: servers.filter((server) => !struck.includes(server)),
    restart() {
      isolation?.heal();
      for (const server of struck) server.start();
    },
  };
}
