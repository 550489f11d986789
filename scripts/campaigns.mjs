/**
 * `npm run test:long`: full-size versions of the checks that CI runs at a small size. They take most of a day on two
 * cores.
 *
 *   npm run test:long                              all campaigns
 *   npm run test:long -- sim,images                some of them
 *   npm run test:long -- mutants --only NAME       one, with arguments for its last command
 *
 * Exit code 3 means that a command cannot run on this machine. Its campaign then counts as skipped.
 */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { Command } from 'commander';
import { HOST_WORKLOADS, WORKLOADS } from '../dist/torture/brokers/workloads.js';

const torture = 'node dist/src/cli/main.js torture';
const vitest = 'FULL_SIZE=1 npx vitest run --testTimeout=0';
const randomSeed = Math.floor(Math.random() * 2 ** 31);

const CAMPAIGNS = {
  'full-size': {
    about: 'the tests of `npm test` with their large sizes and counts',
    commands: [`${vitest} --project 'product*'`],
  },
  properties: {
    about: 'property tests and models with a new seed and more cases',
    commands: [
      `PROPERTY_SEED=${randomSeed} VARVE_RUNS=100 COMPACTION_RUNS=500 IDEMPOTENCE_RUNS=10000 MACHINE_SEEDS=1000 ${vitest} test/{index,record,disk,log,machine,client}/`,
      `PROPERTY_SEED=${randomSeed} DEFINITIONS_RUNS=200 ${vitest} test/http/definitions`,
      `APPENDER_SEEDS=200 ${vitest} test/brokers/shared/appender-faults`,
      `CHECKER_RUNS=100000 ${vitest} test/torture/checker/oracle`,
      `COMPACTION_RECORDS=1000000 ${vitest} test/log/compaction/compaction-crash`,
    ],
  },
  raft: { about: '10,000 simulations of the Raft core', commands: [`RAFT_SEEDS=10000 ${vitest} test/raft/simulation`] },
  sim: { about: '2,000 simulated clusters, with the coverage check', commands: [`${torture} sim --seeds 1..2000`] },
  scale: {
    about: '30 simulated nodes with 10,000 partitions elect, balance and lose a rack (20 minutes, 9 GB of memory)',
    commands: [
      `NODE_OPTIONS=--max-old-space-size=9000 SCALE_NODES=30 SCALE_PARTITIONS=10000 ${vitest} test/cluster/growing -t rack`,
    ],
  },
  ageing: {
    about: 'ninety days of churn on each protocol; a million transactional ids; 10 MiB to 1,000 subscribers',
    commands: [
      `AGEING=10 ${vitest} test/ageing`,
      `TRANSACTIONAL_IDS=1000000 ${vitest} test/brokers/kafka/transactions/retirement`,
      `BROADCAST_SUBSCRIBERS=1000 BROADCAST_MIB=10 ${vitest} test/brokers/shared/broadcast`,
    ],
  },
  growth: {
    about: 'three processes grow to five under Kafka and AMQP load',
    commands: ['node test/operations/run.mjs grow'],
  },
  quotas: {
    about: 'greedy Kafka and AMQP producers get their quota, beside a light one (needs KAFKA_HOME)',
    commands: ['node test/operations/quotas.mjs'],
  },
  compression: {
    about: "a zstd topic takes at most 1.2 times Kafka's space (needs Kafka's jars)",
    commands: ['node test/operations/compression.mjs'],
  },
  networks: {
    about: 'Kafka clients in two network namespaces use one cluster through a leader change',
    commands: ['node test/deploy/listeners.mjs'],
  },
  backlogs: {
    about: 'three processes with a heap of 256 MiB reach the memory alarm, restart and are drained',
    commands: ['node test/operations/backlogs.mjs'],
  },
  objects: {
    about:
      'pruning beside backups; then on MinIO, a 20 GiB topic on a 2 GiB disk and its backups (needs root and 65 GiB)',
    commands: [
      `PRUNE_SEEDS=20000 ${vitest} test/backup/stored`,
      ...['run', 'replay', 'restore'].map((name) => `node test/objects/minio/${name}.mjs`),
    ],
  },
  workloads: {
    about: '2,000 simulated clusters for each broker and for the clients',
    commands: Object.keys(WORKLOADS).map((name) => `${torture} sim --workload ${name} --seeds 1..2000`),
  },
  hosts: {
    about: 'faults of whole hosts with several nodes each, simulated and on real processes (needs root)',
    commands: [
      ...HOST_WORKLOADS.map((name) => `${torture} sim --workload ${name} --nodes-per-host 3 --seeds 1..100`),
      ...['kill', 'net', 'power', 'disk', 'kafka', 'amqp'].map((level) => `${torture} ${level} --nodes-per-host 2`),
    ],
  },
  'second-faults': {
    about: 'every second fault at every step of a recovery, a move and a refill',
    commands: [`STRIDE=1 ${vitest} test/cluster/second-faults`],
  },
  layouts: {
    about:
      '500 layouts of hosts, disks and links, each with and without what the cluster does by itself (an hour of CPU)',
    commands: [`LAYOUTS=1..500 ${vitest} test/cluster/layouts`],
  },
  extremes: {
    about: 'requests with extreme values for every listener, 200 seeds',
    commands: [`VARVE_EXTREME_SEEDS=200 ${vitest} test/brokers -t seed`],
  },
  queues: {
    about: 'the queue engine against its model: 1,000 command sequences',
    commands: [`QUEUE_SEEDS=1000 ANSWER_SEEDS=1..1000 ${vitest} test/queue/{shard,selector,answers}`],
  },
  tables: {
    about: '100 damaged tables are salvaged; 200 random programs and five packages give the results of classic-level',
    commands: [
      `SALVAGE_SEEDS=100 LEVEL_SEEDS=1..200 TABLE_SEEDS=1..200 ${vitest} test/table/{transfer/salvage,differential,model}`,
      'node test/table/packages/run.mjs',
    ],
  },
  twin: {
    about: 'the simulated disk against the native one, and stores on it',
    commands: [
      `TWIN_CUTS=1000 REPAIR_CUTS=100 COMPACTED_RUNS=200 ${vitest} test/store/simulated/`,
      `MARK_SEEDS=300 ${vitest} test/store/recovery/durable-mark`,
      `TWIN_SEQUENCES=10000 ${vitest} test/torture/twin/twin-differential`,
    ],
  },
  images: {
    about: '1,600 crash images of each operation',
    commands: [`IMAGES=1600 ${vitest} test/torture/images/images`],
  },
  calls: {
    about: 'an error at every file system call of every workload',
    commands: [`CALLS_STRIDE=1 ${vitest} test/torture/images/calls`],
  },
  corruption: {
    about: '50 cases of each kind of file and damage; then each kind of file on a three-node cluster',
    commands: [
      `ROTTEN=1 ${vitest} test/cli/rotten-node`,
      `CORRUPTION_CASES=50 ${vitest} test/torture/images/corruption.test`,
    ],
  },
  fuzz: {
    about: 'the JavaScript decoders, then 10 minutes of libFuzzer for each native one',
    commands: [
      `PROPERTY_SEED=${randomSeed} VARVE_FUZZ_RUNS=100000 ${vitest} test/fuzz/ test/brokers/activemq/{openwire-codec,stomp-frames}`,
      'node scripts/fuzz.mjs --seconds 600',
    ],
  },
  spec: {
    about: 'model checking of every claim and control (--big: larger bounds)',
    commands: ['node scripts/spec.mjs'],
  },
  mutants: { about: 'every planted bug must fail its test', commands: ['node scripts/mutants.mjs'] },
  processes: {
    about: 'operator procedures and planted bugs on real processes',
    commands: [`PROCESSES=1 ${vitest} --maxWorkers=1 test/torture/processes/ test/bench/{bench-command,broken-engine}`],
  },
  soak: {
    about: 'real processes under faults, with new seeds for three hours (needs root)',
    commands: [
      ...['kill', 'net', 'net --packets', 'disk', 'tier', 'power --nodes 1'],
      ...['ext4', 'xfs', 'btrfs'].map((name) => `power --fs ${name}`),
    ].map((level) => `${torture} ${level} --strikes 30 --patience 15m --budget 20m`),
  },
  upgrade: {
    about: 'a rolling upgrade from the last release under load',
    commands: [`UPGRADE=1 ${vitest} test/compatibility/rolling-upgrade`],
  },
  package: { about: 'every way to install the package', commands: [`PACKAGE=1 ${vitest} test/package`] },
  wine: { about: "the package on Windows' Node.js, under Wine", commands: ['node test/package/wine.mjs'] },
  clients: {
    about: 'every Kafka client, against Kafka and against Varve',
    commands: ['--all --reference', '--all'].map((flags) => `node test/clients/run.mjs kafka ${flags}`),
  },
  'kafka-acls': {
    about: '200 generated sets of ACLs allow the same on Kafka and on Varve',
    commands: ['node test/clients/kafka/acls/run.mjs'],
  },
  tokens: {
    about: "Kafka's clients log in with tokens of a real issuer, across expiries and a key rotation",
    commands: ['node test/clients/kafka/tokens/run.mjs'],
  },
  amqp: {
    about: 'every AMQP client, against RabbitMQ and against Varve; Celery and NestJS while their node is killed',
    commands: [
      ...['--all --reference', '--all'].map((flags) => `node test/clients/run.mjs amqp ${flags}`),
      'node test/clients/amqp/failover.mjs',
    ],
  },
  adapters: {
    about:
      'generated programs on Socket.IO and Aedes, against their own adapters and Redis; both ends of the peer ranges',
    commands: [
      `UPGRADE=1 ${vitest} test/adapters/deploy`,
      ...['oldest', 'newest'].map(
        (end) => `node test/adapters/programs/run.mjs --peers ${end} --seeds 1..50 --layouts single spread`,
      ),
      'node test/adapters/programs/run.mjs',
    ],
  },
  peers: { about: 'the benchmark drivers of other systems', commands: [`PEERS=1 ${vitest} test/bench/peers/drivers`] },
};

const list = Object.entries(CAMPAIGNS).map(([name, { about }]) => `  ${name.padEnd(11)} ${about}`);
const program = new Command('npm run test:long --')
  .argument('[campaigns]', 'comma-separated (default: all)')
  .argument('[arguments...]', "for the campaign's last command")
  .passThroughOptions()
  .addHelpText('after', `\nCampaigns:\n${list.join('\n')}`)
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
  .parse();
const [chosen, ...extra] = program.args;
const names = chosen?.split(',') ?? Object.keys(CAMPAIGNS);
const unknown = names.find((name) => !Object.hasOwn(CAMPAIGNS, name));
if (unknown !== undefined) program.error(`unknown campaign "${unknown}"; expected one of\n${list.join('\n')}`);
if (extra.length > 0 && names.length > 1) program.error('arguments need a single campaign');

function run({ commands }) {
  const cwd = fileURLToPath(new URL('..', import.meta.url));
  for (const [i, command] of commands.entries()) {
    const args = i === commands.length - 1 ? extra : [];
    console.log(`\n$ ${[command, ...args].join(' ')}`);
    const { status } = spawnSync('bash', ['-c', `${command} "$@"`, 'bash', ...args], { cwd, stdio: 'inherit' });
    if (status !== 0) return status === 3 ? 'skipped' : 'FAILED';
  }
  return 'ok';
}

const results = names.map((name) => run(CAMPAIGNS[name]));
console.log(`\n${names.map((name, i) => `${results[i].padEnd(8)} ${name}`).join('\n')}`);
process.exitCode = results.includes('FAILED') ? 1 : 0;
