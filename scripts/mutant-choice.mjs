/** Which mutants of test/mutants run for a commit, and which for a release. */
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';

const FOLDER = new URL('../test/mutants/', import.meta.url);

/** The tables for the code that keeps acknowledged records: the store, Raft, replication, recovery and deletion. */
const SAFETY_TABLES = ['store', 'raft', 'cluster', 'rollback', 'outage', 'deletion', 'copy'];

/** Tests that take seconds, need neither root nor another program, and have the same outcome on a busy machine. */
const QUICK_TESTS = [
  'test/brokers/amqp/routing.',
  'test/brokers/kafka/transactions/transaction-machine.',
  'test/client/producer/accumulator.',
  'test/client/producer/partitioner.',
  'test/cluster/clock/heartbeat-roll.',
  'test/cluster/node/rollback-guard.',
  'test/controller/',
  'test/log/partition/hidden-batches.',
  'test/log/producers/producer-state.',
  'test/raft/scenarios.',
  'test/rpc/frame.',
  'test/store/recovery/durable-mark.',
  'test/store/simulated/',
];

/** Every mutant, with the name of its table. */
export async function loadMutants() {
  const tables = readdirSync(FOLDER).map(async (file) => {
    const mutants = Object.values(await import(new URL(file, FOLDER).href)).flat();
    return mutants.map((mutant) => ({ ...mutant, table: file.replace('-mutants.mjs', '') }));
  });
  return (await Promise.all(tables)).flat();
}

export const isSafety = ({ table }) => SAFETY_TABLES.includes(table);

/** Leaves out searches over seeds, which `env` or `seeds` size: any change of the code gives a seed other events, so they can miss. */
export function isQuick({ file, killer: { files, env } }) {
  if (file.startsWith('native/') || files === undefined || env !== undefined) return false;
  return files.every((path) => QUICK_TESTS.some((start) => path.startsWith(start)));
}

/** Chooses `count` quick mutants: first those whose source or test is among the `changed` files, then others by the commit's id. */
export function chooseForCommit(mutants, commit, changed, count) {
  const isTouched = ({ file, killer }) =>
    changed.some((path) => [file, ...killer.files].some((start) => path.startsWith(start)));
  const rank = ({ name }) =>
    createHash('sha256')
      .update(commit + name)
      .digest()
      .readUInt32BE();
  return mutants
    .filter(isQuick)
    .sort((a, b) => isTouched(b) - isTouched(a) || rank(a) - rank(b))
    .slice(0, count);
}
