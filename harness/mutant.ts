/**
 * Builds a mutant: a copy of the compiled package with one deliberate bug, to show that the kill test and the benchmark
 * detect it. The copy is in a temporary folder; the shipped program has no switch for the bug.
 */
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { VarveError } from '../src/errors/errors.js';
import { compiled, packageRoot } from './package-root.js';

interface Edit {
  readonly file: string;
  readonly right: string;
  readonly wrong: string;
}

interface Mutant extends Edit {
  readonly about: string;
  readonly also?: Edit;
}

export const MUTANTS = {
  'leader-alone': {
    about: 'the leader alone counts as a majority',
    file: 'src/raft/quorum.js',
    right: 'return cursors[majority(cursors.length) - 1] ?? 0;',
    wrong: 'return cursors[0] ?? 0;',
  },
  'before-sync': {
    about: 'flush=sync acknowledges what no disk has yet: only a power cut tells',
    file: 'src/cluster/replica/partitions.js',
    right: '{ ...options, topicId, replicated: true, usesReserve }',
    wrong: "{ ...options, ...(!name.startsWith('__') && { flush: 'none' }), topicId, replicated: true, usesReserve }",
    // Or the node would reopen its logs every second to correct their flush mode, which can put off an election for minutes.
    also: {
      file: 'src/cluster/control/node-topics.js',
      right: 'isDeepStrictEqual(log.options, resolveLogOptions(topic.log))',
      wrong: 'isDeepStrictEqual(log.options, { ...resolveLogOptions(topic.log), flush: log.options.flush })',
    },
  },
  'shut-partition': {
    about: 'after some changes of leader one topic takes no records any more',
    file: 'src/cluster/replica/partition-leader.js',
    right: 'const before = log.end;',
    wrong:
      "if (log.topic === 'compacted' && replica.term > 3) throw new VarveError('DISK_FULL', 'planted'); const before = log.end;",
  },
  'kafka-shows-aborted': {
    about: "the Kafka listener's fetch responses do not list aborted transactions",
    file: 'src/brokers/kafka/data/fetched-partitions.js',
    right: '? read.abortedTransactions',
    wrong: '? []',
  },
  'amqp-hides-redelivery': {
    about: 'the AMQP listener does not flag redeliveries',
    file: 'src/brokers/amqp/server/consumers.js',
    right: 'deliveryTag, redelivered, envelope);',
    wrong: 'deliveryTag, false, envelope);',
  },
  'amqp-confirms-early': {
    about: 'the AMQP listener confirms a message before it is stored',
    file: 'src/brokers/amqp/server/publishing.js',
    right: 'channel.begin();',
    wrong: 'channel.begin(); confirms?.settle(tag, true);',
  },
} as const satisfies Readonly<Record<string, Mutant>>;

/** Copies the package into `folder` with the bug in it; returns the copy's command-line program. */
export function plantMutant(name: keyof typeof MUTANTS, folder: string): string {
  const mutant: Mutant = MUTANTS[name];
  const root = packageRoot();
  mkdirSync(folder, { recursive: true });
  cpSync(dirname(dirname(dirname(compiled('src/cli/main.js')))), join(folder, 'dist'), { recursive: true });
  cpSync(join(root, 'package.json'), join(folder, 'package.json'));
  for (const part of ['build', 'prebuilds', 'bench']) symlinkSync(join(root, part), join(folder, part));
  symlinkSync(dependencies(), join(folder, 'node_modules'));
  for (const edit of [mutant, mutant.also]) if (edit !== undefined) apply(name, edit, folder);
  return join(folder, 'dist', 'src', 'cli', 'main.js');
}

function apply(name: string, mutant: Edit, folder: string): void {
  const file = join(folder, 'dist', mutant.file);
  const code = readFileSync(file, 'utf8');
  if (code.split(mutant.right).length !== 2) {
    throw new VarveError(
      'INVARIANT_BROKEN',
      `the mutant "${name}" expects "${mutant.right}" once in ${mutant.file}: the code has changed, and harness/mutant.ts must follow`,
    );
  }
  writeFileSync(file, code.replace(mutant.right, mutant.wrong));
}

/** The node_modules folder with this package's dependencies: its own, or the one that it was installed into. */
function dependencies(): string {
  const commander = createRequire(import.meta.url).resolve('commander');
  return commander.slice(0, commander.lastIndexOf('node_modules') + 'node_modules'.length);
}
