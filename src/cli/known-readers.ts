/** Finds the consumer groups and tables that a recovery may affect. The cluster is broken at that time, so the answer may be partial. */
import { listGroups, offsetsOf } from '../client/admin/group-offsets.js';
import { listTopics } from '../client/admin/topics.js';
import { ClusterClient } from '../client/cluster-client.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { TABLE_MACHINE } from '../conventions/topic-name.js';
import type { BrokerFlags } from './broker-command.js';
import type { KnownReaders } from './reports/reader-report.js';
import { tlsOf } from './tls-flags.js';

/** The groups' own partitions may be offline too, and the recovery must not wait for them. */
const SEARCH_MS = 3000;
const PARALLEL_GROUPS = 64;

export async function askReaders(flags: BrokerFlags): Promise<KnownReaders> {
  const known: KnownReaders = { offsets: [], tables: [], isComplete: true };
  const noteFailure = (error: unknown): void => {
    if (!(error instanceof VarveError)) throw error;
    known.isComplete = false;
  };
  const cluster = new ClusterClient(resolveClientOptions({ brokers: flags.broker, ...tlsOf(flags) }));
  const findTables = async (): Promise<void> => {
    for (const { name, settings } of await listTopics(cluster))
      if (settings.machine === TABLE_MACHINE) known.tables.push(name);
  };
  const findGroups = async (): Promise<void> =>
    inParallel(await listGroups(cluster), PARALLEL_GROUPS, async (group) => {
      const offsets = await offsetsOf(cluster, group).catch(noteFailure);
      for (const each of offsets ?? []) known.offsets.push({ ...group, ...each });
    });
  const timer = cluster.environment.after(SEARCH_MS, () => void cluster.close());
  try {
    await Promise.all([findTables, findGroups].map((find) => find().catch(noteFailure)));
  } finally {
    cluster.environment.cancel(timer);
    await cluster.close();
  }
  return known;
}
