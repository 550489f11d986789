/**
 * Each rule of replay, made to hold always and never, which the releases' pinned logs must find. The table has the form of
 * store-mutants.mjs.
 */
import { readFileSync } from 'node:fs';

const killer = (machine) => ({ files: ['test/compatibility/stored-logs.test.ts'], test: `of the ${machine} machine` });

/** @param always and `never` are each a change */
function bothWays(machine, rule, file, { always, never }) {
  return Object.entries({ always, never }).map(([when, change]) => ({
    name: `replay-${machine}-${rule}-${when}`,
    says: `the ${machine} machine ${when} follows the rule "${rule}"`,
    file,
    changes: [change],
    killer: killer(machine),
  }));
}

/** Every row of a machine's table of rules. @param released the last level or version that a release has, and so a pinned log */
function rows(machine, file, released) {
  const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
  return [...source.matchAll(/^ {2}'([\w-]+)': (\d+),$/gm)]
    .filter(([, , since]) => since <= released)
    .flatMap(([row, rule]) =>
      bothWays(machine, rule, file, { always: [row, `'${rule}': 0,`], never: [row, `'${rule}': Infinity,`] }),
    );
}

/** A rule that a command's shape selects. @param line has the condition between « and » */
function shape(machine, rule, file, line) {
  const change = (value) => [line.replace(/[«»]/g, ''), line.replace(/«.*»/, value)];
  return bothWays(machine, rule, file, { always: change('true'), never: change('false') });
}

const SHARD = 'src/queue/shard/command-handlers.ts';
const MQTT = 'src/brokers/mqtt/machine.ts';
const TRANSACTIONS = 'src/brokers/kafka/transactions/transaction-machine.ts';
const GROUPS = 'src/brokers/kafka/groups/machine/group-machine.ts';
const ROCKETMQ = 'src/brokers/rocketmq/storage/group-machine.ts';
const TOPOLOGY = 'src/queue/topology/topology-machine.ts';

export const replayMutants = [
  ...rows('controller', 'src/controller/controller-rules.ts', 12),
  ...rows('shard', 'src/queue/shard/shard-rules.ts', 6),
  ...rows('table', 'src/table-state/table-rules.ts', 4),

  ...shape('shard', 'publish-needs-queues', SHARD, 'if («needsQueues» && !hasAll(shard, queues))'),
  ...shape(
    'shard',
    'publish-reports-duplicate',
    'src/queue/shard/publishing.ts',
    '«reportsDuplicate» && queues.filter(',
  ),
  ...shape('shard', 'settle-answers-each', SHARD, 'return «answersEach» ? missed'),
  ...shape('shard', 'cancel-hands-over', SHARD, 'lastSeen, «handsOver», isInterrupted),'),
  ...shape('shard', 'cancel-interrupts', SHARD, 'lastSeen, handsOver, «isInterrupted»),'),
  ...shape('shard', 'stage-needs-queues', SHARD, '(!«needsQueues» || hasAll(shard, queues))'),
  ...shape('shard', 'delete-checks-owner', SHARD, 'const isAdopted = «owner !== undefined» &&'),
  {
    name: 'replay-shard-identify-ignored',
    says: 'the shard machine ignores the command "identify"',
    file: SHARD,
    changes: [['identify(shard, session.consumers.get(consumer), client)', 'undefined']],
    killer: killer('shard'),
  },
  ...shape('topology', 'remove-checks-queue', TOPOLOGY, 'const isOther = «queue !== undefined» &&'),
  ...shape('mqtt', 'connect-has-fences', MQTT, 'const hasFences = «knownStamp !== undefined»;'),
  ...shape('mqtt', 'connect-claims', MQTT, 'this.#setSession(«claim?.mayOwn» ?'),
  ...shape('mqtt', 'disconnect-releases', MQTT, 'if («isReleased») session'),
  ...shape('mqtt', 'bare-checks-connection', MQTT, 'if («command[4] !== undefined» && session?.connection'),
  ...shape('mqtt', 'retain-checks-writer', MQTT, 'if («command[6] !== undefined» &&'),
  ...shape('kafka-groups', 'clean-up-marks-idle', GROUPS, 'if («groups !== undefined» && this.share(id)'),
  ...bothWays('kafka-transactions', 'snapshot-in-parts', TRANSACTIONS, {
    always: ["    if (command.type === 'seal') {", "this.snapshotParts = this.#parts; if (command.type === 'seal') {"],
    never: ['      this.snapshotParts = this.#parts;\n      this.#next = undefined;', 'this.#next = undefined;'],
  }),
  ...shape('rocketmq-groups', 'lock-ticks', ROCKETMQ, "command.type === 'lock' && «command.ticks === true»"),
  ...shape('rocketmq-groups', 'join-keeps-others', ROCKETMQ, '«command.keepsOthers === true»'),
];

const RUNNING = 'src/machine/running-machine.ts';
const raised = (test) => ({ files: ['test/machine/raised-versions.test.ts'], test });

export const versionMutants = [
  {
    name: 'version-not-raised',
    says: "a built-in machine's commands are stored under the version that its log happens to have",
    file: 'src/machine/submissions.ts',
    changes: [['if (version !== undefined) this.#log.append(', 'if (false) this.#log.append(']],
    killer: raised('first command'),
  },
  {
    name: 'version-raised-by-reads',
    says: 'opening and reading a table raise its version',
    file: RUNNING,
    changes: [['!this.#isWrittenTo || ', '']],
    killer: raised('raise nothing'),
  },
  {
    name: 'version-beyond-level',
    says: 'a leader raises the version beyond what the cluster has agreed to',
    file: RUNNING,
    changes: [['this.host?.featureLevel() ?? FEATURE_LEVEL', 'FEATURE_LEVEL']],
    killer: raised('as far as'),
  },
];
