/**
 * Every check of the project; row.mjs describes the fields. Rows start in this order, so the quick ones of each tier come first.
 * test/harness/check-table.test.ts fails if a suite is in no row.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  evaluate,
  firstSeed,
  fullSize,
  seedAndSize,
  seedRange,
  tests,
  torture,
  unless,
  withPowerCuts,
} from './commands.mjs';
import { newSeed } from './new-seeds.mjs';

export const ROOT = join(import.meta.dirname, '../..');
const read = (file) => readFileSync(join(ROOT, file), 'utf8');
const { name: packageName, version } = JSON.parse(read('package.json'));
export const CANDIDATE = 'out/candidate';
export const TARBALL = `${packageName}-${version}.tgz`;

// The table is loaded before anything is compiled, so it takes the names of the workloads from their source.
const [allWorkloads, hostWorkloads] = read('torture/brokers/workloads.ts').split('HOST_WORKLOADS');
const WORKLOADS = allWorkloads.match(/[\w-]+(?='?: async)/g);
const HOST_WORKLOADS = hostWorkloads.match(/(?<=')[\w-]+(?=')/g);

const EVERYTHING = ['.'];
/** The default inputs. Rows that run the manual's commands or pack its pages take `EVERYTHING`. */
const CODE = ['.', ':!docs', ':!*.md'];
const NATIVE = [
  'native',
  'CMakeLists.txt',
  'package-lock.json',
  'scripts/native-tests.mjs',
  'test/disk/native-child.mjs',
];
const SPEC = ['spec', 'scripts/spec.mjs'];

/** A short run on three real processes. Its size is the number of strikes. */
function shortTorture(name, about, flags, { env = '', cutsPower = false, ...fields } = {}) {
  const cluster = ['--nodes=3', '--partitions=1'].filter((flag) => !flags.includes(flag.split('=')[0]));
  const run = ({ seed, size }) => {
    const words = [
      env,
      torture,
      flags,
      `--seed=${seed} --strikes=${size}`,
      flags.startsWith('--target') ? [] : cluster,
    ];
    const command = `${words.flat().join(' ').trim()} --patience 5m`;
    return cutsPower ? withPowerCuts(command) : command;
  };
  return {
    name: `torture:${name}`,
    about: `${about}; size: strikes`,
    run,
    lane: 'waiting',
    seed: 1,
    size: 3,
    ...fields,
  };
}

/**
 * A row for a Node.js other than 20, on which all other rows run. Each version has its own node:zlib, and its V8 and Node-API check
 * different things and abort the process when a check fails.
 */
function onNode(version, moreFiles = '') {
  const name = `node-linux-${process.arch}`;
  return {
    name: `node:${version}`,
    about: `the codecs, the addon and the README's examples on Node.js ${version}`,
    run: [
      'folder=$(mktemp -d)',
      `trap 'rm -rf "$folder"' EXIT`,
      `npm install --silent --no-save --no-package-lock --prefix "$folder" ${name}@${version}`,
      `PATH=$folder/node_modules/${name}/bin:$PATH`,
      'node --version',
      `${tests} test/record/{several-frames,scratch,vectors,malformed} test/disk/native- ${moreFiles}`.trim(),
      `${tests} test/docs/readme -t 'program .readme-'`,
    ].join(' && '),
    inputs: EVERYTHING,
  };
}

/** A row that takes another seed in each run, so that a pass says nothing about the next. */
const NEW_SEED = { seed: newSeed(), inputs: null };

const tier = (tiers, rows) => rows.map((row) => ({ tiers, inputs: CODE, requires: ['build'], ...row }));

const SET_UP = [
  {
    name: 'version',
    tiers: ['release'],
    about:
      'everything is committed, the version agrees with the lock file, the changelog and the tags, and each intended break has its upgrade step',
    run: 'node scripts/release-version.mjs',
  },
  {
    name: 'debian-packages',
    tiers: ['ci'],
    about: 'installs the programs that other rows use',
    run: 'bash .ci/debian-packages',
  },
  {
    name: 'dependencies',
    tiers: ['ci'],
    about: 'installs the linter and the compiler, and builds nothing',
    run: 'npm ci --ignore-scripts',
  },
  {
    name: 'build:clean',
    tiers: ['release'],
    about: 'installs the locked dependencies anew, and builds',
    run: 'npm ci',
  },
  {
    name: 'source:lint',
    tiers: ['ci', 'release'],
    about: 'the linter and the formatter',
    run: 'npm run --silent lint',
    inputs: EVERYTHING,
  },
  {
    name: 'source:types',
    tiers: ['ci', 'release'],
    about: 'the type check',
    run: 'npm run --silent typecheck',
    inputs: CODE,
  },
  { name: 'tests', tiers: ['ci'], about: 'the ordinary tests', run: 'npm test' },
  {
    name: 'cmake-js',
    tiers: ['ci'],
    about: 'cmake-js built the addon',
    run: 'grep CMAKE_JS_VERSION build/CMakeCache.txt',
  },
  {
    name: 'build',
    tiers: ['ci', 'release', 'long'],
    about: 'brings the addon and dist/ up to date',
    run: 'node scripts/prepare.mjs --addon',
  },
].map((row) => ({ inputs: null, requires: [], isAlone: true, ...row }));

const CI_AND_RELEASE = tier(
  ['ci', 'release'],
  [
    {
      name: 'source:api',
      about: 'the API reference is current',
      run: 'npm run --silent docs:api -- --check',
      inputs: EVERYTHING,
      lane: 'spare',
    },
    {
      name: 'threads',
      about: 'the native tests under TSan',
      run: 'npm run --silent test:native -- tsan',
      inputs: NATIVE,
      lane: 'spare',
    },
  ],
);

const CI = tier(
  ['ci'],
  [
    {
      name: 'native:asan',
      about: 'the native tests and the addon under ASan and UBSan',
      run: 'npm run --silent test:native -- asan node',
      inputs: NATIVE,
      lane: 'spare',
    },
    {
      name: 'raft:quick',
      about: '400 simulations of the Raft core',
      run: `RAFT_SEEDS=400 ${tests} --testTimeout=0 test/raft/simulation`,
      lane: 'spare',
    },
    {
      name: 'spec:quick',
      about: 'model checking of the main claims',
      run: 'node scripts/spec.mjs --only sync,async,no-rule,vote-twice,recovery,commit-alone,delete-on-placement',
      inputs: SPEC,
      lane: 'spare',
    },
    {
      name: 'workloads:quick',
      about: 'one simulated cluster for each workload',
      run: WORKLOADS.map((name) => `${torture} sim --workload ${name} --seed 1`),
      lane: 'spare',
    },
    {
      name: 'fuzz:quick',
      about: 'three seconds of libFuzzer for each native decoder',
      run: 'node scripts/fuzz.mjs --seconds 3',
      lane: 'spare',
    },
    { name: 'sim:quick', about: 'twelve simulated clusters', run: `${torture} sim --seeds 1..12`, lane: 'spare' },

    shortTorture('kill', 'killed and frozen processes', 'kill', { sample: 3 }),
    shortTorture('net', 'network faults', 'net', { sample: 3 }),
    shortTorture('disk', 'corrupted, lost, full and failing disks', 'disk', { sample: 3 }),
    shortTorture('power', 'power cuts', 'power', { sample: 3, cutsPower: true }),
    shortTorture('portable', 'a power cut of all nodes on the portable backend', 'power --only power-all', {
      env: 'VARVE_DISK=portable',
      size: 1,
      cutsPower: true,
    }),
    shortTorture(
      'kafka',
      'kafkajs through kills, a split and a power cut',
      'kafka --only kill-all,split,power --partitions 2 --records 200',
      { seed: 4, cutsPower: true },
    ),
    shortTorture(
      'kafka-full',
      'kafkajs with a full disk and wrong clocks',
      'kafka --only full,clock-each --records 100 --max-wait 10s',
      { size: 2, cutsPower: true },
    ),
    shortTorture(
      'amqp',
      'amqplib through a freeze and a restore',
      'amqp --only freeze,restore --records 100 --max-wait 10s --outage 20s',
      { size: 2 },
    ),
    shortTorture(
      'target',
      'the example of another system as a target',
      '--target examples/redis-streams/target.mjs --only split,power-all --records 200',
      { size: 2, cutsPower: true },
    ),
    {
      name: 'planted:quick',
      about: 'the torture tool finds four planted bugs, and passes a correct queue',
      run: unless(
        './dist/torture/trace/strace.js',
        'whyNoTrace',
        'node test/torture/planted/run.mjs queue joins-running-fsync fsync-retried no-directory-fsync torn-tail-fatal --seeds 1 --jobs 5 --only hold-fsync,fail-fsync,fail-write,crash-states',
      ),
      lane: 'waiting',
    },

    {
      name: 'tools',
      about: 'the tests of the benchmark, the harness and the torture tool',
      run: 'npm run --silent test:tools',
      inputs: EVERYTHING,
    },
    {
      name: 'mutants:commit',
      about: 'five quick mutants, which vary with the commit',
      run: 'node scripts/mutants.mjs --commit 5',
      inputs: null,
    },
    {
      name: 'portable:power-cuts',
      about: 'simulated power cuts on the portable backend',
      run: `VARVE_DISK=portable ${tests} test/harness/unsynced-writes`,
    },
    {
      name: 'corruption:quick',
      about: 'the repair of a node with a corrupted segment',
      run: `ROTTEN=1 ${tests} test/cli/rotten-node -t 'of .a segment.'`,
    },
    onNode('22'),
    onNode('24'),
    onNode('latest', 'test/segment/ test/client/producer/producer test/log/partition/zero-copy'),
    {
      name: 'kafka-specs',
      about: "the Kafka codecs agree with the message specs in the Java client's jar",
      run: `jars=$(${evaluate("const { install } = await import('./dist/bench/peers/install.js'); const { JAVA_CLIENT } = await import('./test/clients/kafka/suite.mjs'); console.log(install(JAVA_CLIENT, console.error));")}) && KAFKA_HOME=$jars ${tests} test/brokers/kafka/protocol/specs`,
      needs: ['java', 'javac', 'mvn'],
    },

    // Real clients have timeouts of their own, so they start after the lane of the faults has ended.
    {
      name: 'clients:activemq',
      about: "ActiveMQ's clients",
      run: 'node test/clients/run.mjs activemq',
      after: ['planted:quick'],
    },
    {
      name: 'java-examples',
      about: "the Java programs on the listeners' pages",
      run: `JAVA=1 ${tests} test/docs/listeners -t Java`,
      inputs: EVERYTHING,
      needs: ['java', 'mvn'],
    },
    { name: 'clients:amqp', about: "RabbitMQ's clients", run: 'node test/clients/run.mjs amqp' },
    { name: 'clients:kafka', about: "Kafka's clients", run: 'node test/clients/run.mjs kafka' },
    { name: 'clients:rocketmq', about: "RocketMQ's clients", run: 'node test/clients/run.mjs rocketmq' },
    {
      name: 'clients:rocketmq-grpc',
      about: "RocketMQ's Java gRPC client",
      run: 'node test/clients/run.mjs rocketmq-grpc --only java',
    },
    { name: 'clients:mqtt', about: 'MQTT clients', run: 'node test/clients/run.mjs mqtt' },
    {
      name: 'programs:recorded',
      about: 'generated client programs, against recorded answers',
      run: 'node test/clients/programs/run.mjs amqp activemq mqtt',
    },
    { name: 'clients:streams', about: 'clients of AMQP streams', run: 'node test/clients/run.mjs streams' },
    {
      name: 'portable:windows',
      about: 'the portable backend, with the rename rules of Windows',
      run: 'node scripts/portable.mjs',
    },
    {
      name: 'deploy-formats',
      about: 'the files of deploy/, validated by their own tools',
      run: 'node test/deploy/formats.mjs',
    },
    { name: 'console', about: 'the web console in Chromium', run: 'node test/console/run.mjs' },
    {
      name: 'package:quick',
      about: 'installs from a git URL and from a tarball',
      run: `PACKAGE=1 ${tests} test/package -t 'from a git URL|from the tarball'`,
      inputs: EVERYTHING,
    },
    {
      name: 'slow',
      about: 'the tests of the product that take too long for npm test',
      run: 'npm run --silent test:slow',
      inputs: EVERYTHING,
      isAlone: true,
    },
    {
      name: 'benchmark',
      about: 'whole runs of the benchmark',
      run: `PROCESSES=1 ${tests} test/bench/{bench-command,broken-engine} -t 'whole benchmark runs'`,
      isAlone: true,
    },
  ],
);

const RELEASE = tier(
  ['release'],
  [
    {
      name: 'second-faults',
      tiers: ['release', 'long'],
      about: 'every second fault at every step of a recovery, a move and a refill',
      run: 'STRIDE=1 npx vitest run --testTimeout=0 test/cluster/second-faults',
      lane: 'spare',
    },
    {
      name: 'compatibility',
      about: 'the public names of earlier releases exist, and their data opens',
      run: 'npx vitest run test/compatibility/',
    },
    {
      name: 'tarball',
      about: 'the package with all four addons, each for its processor and C library; its SBOM and checksums',
      run: [
        `rm -rf ${CANDIDATE} && mkdir -p ${CANDIDATE} && cd ${CANDIDATE}`,
        'node ../../scripts/tarball.mjs --all-addons',
        `tar -xzOf ${TARBALL} package/dist/sbom.cdx.json >${packageName}-${version}.cdx.json`,
        `sha256sum ${packageName}-* >SHA256SUMS`,
      ].join(' && '),
      inputs: EVERYTHING,
      outputs: [CANDIDATE],
      needs: ['zig'],
    },
    {
      name: 'install',
      about: 'that tarball runs the benchmark, the torture tool and the fixture outside the clone, without a compiler',
      run: `PACKAGE=1 TARBALL=${CANDIDATE}/${TARBALL} npx vitest run test/package.test.ts`,
      inputs: EVERYTHING,
      requires: ['build', 'tarball'],
    },
    {
      name: 'full-size:all',
      about: 'the tests of the product and of the tools, with their large sizes and counts',
      run: 'FULL_SIZE=1 npx vitest run --testTimeout=1800000',
      inputs: EVERYTHING,
    },
    {
      name: 'upgrade',
      tiers: ['release', 'long'],
      about:
        'a cluster of the last release is upgraded under load and loses nothing; its tables, adapters and migrations go on',
      run: 'UPGRADE=1 npx vitest run test/compatibility/rolling-upgrade test/adapters/deploy',
      inputs: EVERYTHING,
      lane: 'waiting',
      after: ['full-size:all'],
    },
    {
      name: 'procedures',
      about: "the manual's commands set up, upgrade, monitor, change, repair and restore a cluster under systemd",
      run: `node test/deploy/systemd/run.mjs ${CANDIDATE}/${TARBALL}`,
      inputs: EVERYTHING,
      needs: ['root', 'debootstrap', 'systemd-nspawn'],
      requires: ['build', 'tarball'],
      lane: 'waiting',
    },
    {
      name: 'mutants:safety',
      about: 'the mutants of the store, Raft, replication, recovery and deletion',
      run: 'node scripts/mutants.mjs --safety',
    },
  ],
);

const SIMULATIONS = tier(
  ['long'],
  [
    {
      name: 'native:plain',
      about: 'the native tests without a sanitizer',
      run: 'npm run --silent test:native -- plain',
      inputs: NATIVE,
    },
    {
      name: 'exhaustion',
      about:
        'each remedy frees a full disk, the memory or the descriptors, also beside a program that takes what is freed',
      run: 'EXHAUSTION=all npx vitest run exhaustion competitor store/volumes',
    },
    {
      name: 'full-size',
      about: 'the tests of the product, with their large sizes and counts',
      run: `${fullSize} --project 'product*' --project 'slow*'`,
      inputs: EVERYTHING,
    },
    {
      name: 'properties:all',
      about: 'every property test with a new seed',
      run: ({ seed }) =>
        `PROPERTY_SEED=${seed} npx vitest run $(grep -rl --include='*.test.ts' "from 'fast-check'" test)`,
      ...NEW_SEED,
      sample: 1,
    },
    {
      name: 'properties:models',
      about: 'the models of the log and the client with a new seed and more cases',
      run: ({ seed }) =>
        `PROPERTY_SEED=${seed} VARVE_RUNS=100 COMPACTION_RUNS=500 IDEMPOTENCE_RUNS=10000 ${fullSize} test/{index,record,disk,log,machine,client}/`,
      ...NEW_SEED,
    },
    {
      name: 'properties:definitions',
      about: 'definitions of the HTTP API; size: cases',
      run: seedAndSize('PROPERTY_SEED', 'DEFINITIONS_RUNS', 'test/http/definitions'),
      ...NEW_SEED,
      size: 200,
      sample: 4,
    },
    {
      name: 'properties:machines',
      about: 'replicas of a state machine reach the same state',
      run: firstSeed('MACHINE_SEEDS', 'test/machine/replicas'),
      seed: 1,
      size: 1000,
      sample: 100,
    },
    {
      name: 'properties:appender',
      about: 'pipelined and conditional appends under faults',
      run: firstSeed('APPENDER_SEEDS', 'test/brokers/shared/appender-faults'),
      seed: 1,
      size: 200,
      sample: 2,
    },
    {
      name: 'properties:shares',
      about: 'the state of share groups',
      run: firstSeed('SHARE_SEEDS', 'test/share/share-state'),
      seed: 1,
      size: 200,
      sample: 10,
    },
    {
      name: 'properties:checker',
      about: 'the history checker against its oracle',
      run: seedAndSize('CHECKER_SEED', 'CHECKER_RUNS', 'test/torture/checker/oracle'),
      seed: 1,
      size: 100_000,
      sample: 2000,
    },
    {
      name: 'properties:compaction',
      about: 'kills during the compaction of a large log; size: records',
      size: 1_000_000,
      run: ({ size }) => `COMPACTION_RECORDS=${size} ${fullSize} test/log/compaction/compaction-crash`,
    },
    {
      name: 'raft',
      about: 'simulations of the Raft core',
      run: seedAndSize('RAFT_FIRST', 'RAFT_SEEDS', 'test/raft/simulation'),
      seed: 1,
      size: 10_000,
      sample: 100,
    },
    {
      name: 'extremes',
      about: 'requests with extreme values for every listener',
      run: firstSeed(
        'VARVE_EXTREME_SEEDS',
        'test/brokers/{activemq/extremes,amqp/limits,kafka/server/extremes,rocketmq/limits} -t seed',
      ),
      seed: 1,
      size: 200,
      sample: 2,
    },
    {
      name: 'queues:shards',
      about: 'the queue engine and its selectors against their models',
      run: firstSeed('QUEUE_SEEDS', 'test/queue/{shard,selector}'),
      seed: 1,
      size: 1000,
      sample: 5,
    },
    {
      name: 'queues:freezes',
      about: 'queues go on beside a frozen node',
      run: firstSeed('SEEDS', 'test/queue/silent-node'),
      seed: 1,
      size: 100,
      sample: 2,
    },
    {
      name: 'queues:answers',
      about: 'the answers of the public calls against a model',
      run: seedRange('ANSWER_SEEDS', 'test/queue/answers'),
      seed: 1,
      size: 1000,
      sample: 10,
    },
    {
      name: 'tables:salvage',
      about: 'damaged tables are salvaged',
      run: firstSeed('SALVAGE_SEEDS', 'test/table/transfer/salvage'),
      seed: 1,
      size: 100,
      sample: 2,
    },
    {
      name: 'tables:programs',
      about: 'random programs give the results of classic-level',
      run: seedRange('LEVEL_SEEDS', 'test/table/differential'),
      seed: 1,
      size: 200,
      sample: 5,
    },
    {
      name: 'tables:model',
      about: 'conditions, expiry and watches through kills',
      run: seedRange('TABLE_SEEDS', 'test/table/model'),
      seed: 1,
      size: 200,
      sample: 3,
    },
    {
      name: 'tables:streams',
      about: "a table's streams and their followers through kills",
      run: firstSeed('STREAMS_SEEDS', 'test/table/streams/model'),
      seed: 1,
      size: 100,
      sample: 2,
    },
    {
      name: 'tables:packages',
      about: 'five published packages give the results of classic-level',
      run: 'node test/table/packages/run.mjs',
    },
    {
      name: 'twin:stores',
      about: 'power cuts of stores on the simulated disk',
      run: seedAndSize('TWIN_SEED', 'TWIN_CUTS', 'test/store/simulated/'),
      seed: 1,
      size: 1000,
      sample: 15,
    },
    {
      name: 'twin:repair',
      about: 'power cuts during a repair',
      run: seedAndSize('REPAIR_SEED', 'REPAIR_CUTS', 'test/store/simulated/repair-power-cut'),
      seed: 1,
      size: 100,
      sample: 6,
    },
    {
      name: 'twin:compacted',
      about: 'the repair of compacted logs',
      run: seedAndSize('COMPACTED_SEED', 'COMPACTED_RUNS', 'test/store/simulated/compacted-repair'),
      seed: 1,
      size: 200,
      sample: 8,
    },
    {
      name: 'twin:marks',
      about: 'indexes and seals through crashes, truncations and evictions',
      run: firstSeed('MARK_SEEDS', 'test/store/recovery/durable-mark'),
      seed: 1,
      size: 300,
      sample: 5,
    },
    {
      name: 'twin:differential',
      about: 'the simulated disk against the native one',
      run: seedAndSize('TWIN_SEED', 'TWIN_SEQUENCES', 'test/torture/twin/twin-differential'),
      seed: 1,
      size: 10_000,
      sample: 60,
    },
    {
      name: 'images:compaction',
      about: 'crash images of a compaction; size: images',
      run: seedAndSize('COMPACTION_SEED', 'COMPACTION_IMAGES', 'test/torture/images/compaction'),
      seed: 1,
      size: 1600,
      sample: 30,
    },
    {
      name: 'images:operations',
      about: 'crash images; size: images of each operation',
      run: seedAndSize('IMAGES_SEED', 'IMAGES', 'test/torture/images/images'),
      seed: 1,
      size: 1600,
      sample: 3,
    },
    {
      name: 'calls',
      about: 'an error at every file system call of every workload; size: one call in this many',
      size: 1,
      run: ({ size }) => `CALLS_STRIDE=${size} ${fullSize} test/torture/images/calls`,
    },
    {
      name: 'corruption:cluster',
      about: 'each kind of file is corrupted on a three-node cluster',
      run: `ROTTEN=1 ${fullSize} test/cli/rotten-node`,
    },
    {
      name: 'corruption:store',
      about: 'a store with damaged files; size: cases of each kind of file and damage',
      run: seedAndSize('CORRUPTION_SEED', 'CORRUPTION_CASES', 'test/torture/images/corruption.test'),
      seed: 1,
      size: 50,
      sample: 1,
    },
    {
      name: 'fuzz:decoders',
      about: 'the JavaScript decoders; size: cases',
      run: seedAndSize(
        'PROPERTY_SEED',
        'VARVE_FUZZ_RUNS',
        'test/fuzz/ test/brokers/activemq/{openwire-codec,stomp-frames}',
      ),
      ...NEW_SEED,
      size: 100_000,
      sample: 1000,
    },
    // libFuzzer draws its own seeds, and keeps the input that fails.
    {
      name: 'fuzz:native',
      about: 'libFuzzer; size: seconds for each native decoder',
      size: 600,
      sample: 3,
      run: ({ size }) => `node scripts/fuzz.mjs --seconds ${size}`,
      inputs: null,
    },
    {
      name: 'spec',
      about: 'model checking of every claim and control (--big: larger bounds)',
      run: 'node scripts/spec.mjs',
      inputs: SPEC,
    },
    {
      name: 'scale',
      about: '30 simulated nodes elect, balance and lose a rack, in 20 minutes and 9 GB of memory; size: partitions',
      size: 10_000,
      run: ({ size }) =>
        `NODE_OPTIONS=--max-old-space-size=9000 SCALE_NODES=30 SCALE_PARTITIONS=${size} ${fullSize} test/cluster/growing -t rack`,
    },
    {
      name: 'ageing',
      about: 'ninety days of churn on each protocol; a million transactional ids; 10 MiB to 1,000 subscribers',
      run: [
        `AGEING=10 ${fullSize} test/ageing`,
        `TRANSACTIONAL_IDS=1000000 ${fullSize} test/brokers/kafka/transactions/retirement`,
        `BROADCAST_SUBSCRIBERS=1000 BROADCAST_MIB=10 ${fullSize} test/brokers/shared/broadcast`,
      ],
    },
    {
      name: 'objects:pruning',
      about: 'pruning beside backups',
      run: firstSeed('PRUNE_SEEDS', 'test/backup/stored'),
      seed: 1,
      size: 20_000,
      sample: 500,
    },
    {
      name: 'layouts',
      about: 'layouts of hosts, disks and links, each with and without what the cluster does by itself',
      run: seedRange('LAYOUTS', 'test/cluster/layouts'),
      seed: 1,
      size: 500,
      sample: 1,
    },
    {
      name: 'new-second-faults',
      about: 'second faults under another seed; size: one case in this many',
      run: ({ seed, size }) =>
        `CLUSTER_SEED=${seed} STRIDE=${size} npx vitest run --testTimeout=0 test/cluster/second-faults`,
      ...NEW_SEED,
      size: 53,
      sample: 53,
    },
    {
      name: 'sim',
      about: 'simulated clusters; 500 or more have the coverage check',
      run: ({ seeds }) => `${torture} sim --seeds ${seeds}`,
      seed: 1,
      size: 2000,
      sample: 2,
    },
    ...WORKLOADS.map((name) => ({
      name: `workloads:${name}`,
      about: `simulated clusters with the workload ${name}`,
      run: ({ seeds }) => `${torture} sim --workload ${name} --seeds ${seeds}`,
      seed: 1,
      size: 2000,
      sample: 1,
    })),
    ...HOST_WORKLOADS.map((name) => ({
      name: `hosts:${name}`,
      about: `simulated hosts of three nodes with the workload ${name}`,
      run: ({ seeds }) => `${torture} sim --workload ${name} --nodes-per-host 3 --seeds ${seeds}`,
      seed: 1,
      size: 100,
      sample: 1,
    })),
    { name: 'mutants', about: 'every planted bug must fail its test', run: 'node scripts/mutants.mjs' },
  ],
);

const againstBoth = (protocol) =>
  ['--all --reference', '--all'].map((flags) => `node test/clients/run.mjs ${protocol} ${flags}`);

const REAL_PROCESSES = tier(
  ['long'],
  [
    {
      name: 'growth',
      about: 'three processes grow to five under Kafka and AMQP load',
      run: 'node test/operations/run.mjs grow',
    },
    {
      name: 'durable-streams',
      about: "the example server passes the protocol's own suite on three processes, and loses nothing through kills",
      run: 'node test/table/durable-streams/run.mjs',
    },
    {
      name: 'stalls',
      about: 'a frozen process undoes nothing that clients of any interface have done since they gave up on it',
      run: 'node test/stalls/run.mjs',
    },
    {
      name: 'pauses',
      about: 'a node that pauses for less than its session timeout keeps its clients, and a dead one loses them',
      run: 'node test/stalls/pauses.mjs',
    },
    {
      name: 'self-healing',
      about: 'five processes under load lose a disk and a node, and one disk fills',
      run: 'node test/deploy/self-healing.mjs',
      needs: ['root'],
    },
    {
      name: 'quotas',
      about: 'greedy Kafka and AMQP producers get their quota, beside a light one',
      run: 'node test/operations/quotas.mjs',
      needs: ['java', 'mvn'],
      isAlone: true,
    },
    {
      name: 'compression',
      about: "a zstd topic takes at most 1.2 times Kafka's space (with Kafka's jars)",
      run: 'node test/operations/compression.mjs',
    },
    {
      name: 'networks',
      about: 'Kafka clients in two network namespaces use one cluster through a leader change',
      run: 'node test/deploy/listeners.mjs',
      needs: ['kcat', 'nft'],
    },
    {
      name: 'tokens:providers',
      about: 'logins and groups with the tokens of two real issuers, on each listener',
      run: 'node test/security/real-providers.mjs',
    },
    {
      name: 'tokens:kafka',
      about: "Kafka's clients log in with tokens of a real issuer, across expiries and a key rotation",
      run: 'node test/clients/kafka/tokens/run.mjs',
    },
    {
      name: 'kafka-acls',
      about: 'generated sets of ACLs allow the same on Kafka and on Varve',
      run: ({ seed, size }) => `node test/clients/kafka/acls/run.mjs --seed ${seed} --sets ${size}`,
      seed: 1,
      size: 200,
      sample: 10,
    },
    {
      name: 'kafka-streams',
      about: 'an exactly-once word count of Kafka Streams; size: kills',
      size: 20,
      run: ({ size }) => `node test/clients/kafka/streams/run.mjs --kills ${size}`,
    },
    {
      name: 'kafka-restarts',
      about: "the manual's Kafka producers lose nothing; size: restarts, and as many kills",
      size: 20,
      run: ({ size }) => `node test/clients/kafka/restarts/run.mjs --rounds ${size}`,
    },
    {
      name: 'clients:kafka-all',
      about: 'every Kafka client, against Kafka and against Varve',
      run: againstBoth('kafka'),
    },
    {
      name: 'amqp',
      about: 'every AMQP client, against RabbitMQ and against Varve; Celery and NestJS while their node is killed',
      run: [...againstBoth('amqp'), 'node test/clients/amqp/failover.mjs'],
    },
    {
      name: 'amqp:prefetch',
      about: 'Celery and Nameko keep as many workers busy as on RabbitMQ, while their pools and connections change',
      run: 'node test/clients/amqp/prefetch.mjs',
      needs: ['python3', 'micromamba'],
    },
    {
      name: 'other-clients',
      about: 'every client of the other protocols',
      run: ['activemq', 'mqtt', 'rocketmq', 'rocketmq-grpc', 'streams'].map(
        (protocol) => `node test/clients/run.mjs ${protocol} --all`,
      ),
    },
    {
      name: 'rocketmq-e2e',
      about: "Apache's own tests of RocketMQ, from the compiled copy that ROCKETMQ_E2E names",
      run: 'node test/clients/rocketmq/e2e.mjs',
      inputs: null,
      needs: ['java', 'unshare', 'ip'],
      // Two of its tests send while their consumers still rebalance, and allow no duplicate. On a busy machine they lose that race.
      isAlone: true,
    },
    {
      name: 'programs:full',
      about: 'hundreds of generated client programs of each protocol, on Varve and on the real broker',
      run: 'node test/clients/programs/run.mjs --full',
    },
    {
      name: 'programs:new',
      about: 'generated client programs with new seeds, on Varve and on the real broker',
      run: ({ seeds }) => `node test/clients/programs/run.mjs --seeds ${seeds.replace('..', '-')}`,
      ...NEW_SEED,
      size: 25,
      sample: 10,
    },
    {
      name: 'adapters:peers',
      about: 'Socket.IO and Aedes at both ends of the peer ranges',
      run: ['oldest', 'newest'].map(
        (end) => `node test/adapters/programs/run.mjs --peers ${end} --seeds 1..50 --layouts single spread`,
      ),
    },
    {
      name: 'adapters:programs',
      about: 'generated programs on Socket.IO and Aedes, against their own adapters and Redis',
      run: ({ seeds }) => `node test/adapters/programs/run.mjs --seeds ${seeds}`,
      seed: 1,
      size: 1000,
      sample: 6,
    },
    {
      name: 'package',
      about: 'every way to install the package',
      run: `PACKAGE=1 ${fullSize} test/package`,
      inputs: EVERYTHING,
    },
    {
      name: 'wine',
      about: "the package on Windows' Node.js, under Wine",
      run: 'node test/package/wine.mjs',
      inputs: EVERYTHING,
    },
    {
      name: 'containers',
      about: 'the container files of deploy/, from a tarball',
      run: 'tarball=$(cd out && node ../scripts/tarball.mjs) && node test/deploy/run.mjs "$tarball"',
      needs: ['root', 'mmdebstrap', 'micromamba'],
    },
    {
      name: 'rollout',
      about: 'a Kubernetes rollout under a real controller manager',
      run: 'node test/deploy/formats.mjs rollout',
    },
    ...['kafka', 'rabbitmq'].map((broker) => ({
      name: `migration:${broker}`,
      about: `the commands of the guide for a migration from ${broker}, with the real broker`,
      run: `node test/migration/run.mjs ${broker}`,
      inputs: EVERYTHING,
      needs: ['root', 'curl', 'jq'],
    })),
    {
      name: 'peers',
      about: 'the benchmark drivers of other systems',
      run: `PEERS=1 ${fullSize} test/bench/peers/drivers`,
    },
    {
      name: 'processes',
      about: 'operator procedures and planted bugs on real processes',
      run: `PROCESSES=1 ${fullSize} --maxWorkers=1 test/torture/processes/ test/bench/{bench-command,broken-engine}`,
    },
    {
      name: 'kernel',
      about: 'real file systems leave no state after a power cut that the crash model excludes',
      run: ({ seed, size }) => `node test/torture/kernel/run.mjs --from ${seed} --programs ${size}`,
      seed: 1,
      size: 500,
      sample: 5,
      needs: ['root'],
    },
    {
      name: 'resizing',
      about: 'real power cuts while a journal or reserve grows or shrinks',
      run: 'node test/torture/stores/resizing.mjs',
      needs: ['root'],
    },
    {
      name: 'nearly-full',
      about: 'real power cuts on a nearly full ext4 and XFS, under a log, a table and a cluster; size: cuts of each',
      run: ({ size }) => `node test/torture/stores/nearly-full.mjs ${size}`,
      size: 12,
      needs: ['root'],
    },
    {
      name: 'stores',
      about: 'the torture tool gives real stores the verdicts that its guide states',
      run: 'node test/torture/stores/run.mjs',
    },
    {
      name: 'historic',
      about: 'the torture tool tells the versions before and after published fixes apart',
      run: 'node test/torture/historic/run.mjs',
      needs: ['python3', 'go'],
    },
    {
      name: 'zookeeper',
      about: 'the losses that the torture tool has found in ZooKeeper occur without the tool',
      run: 'node test/torture/zookeeper/run.mjs',
      needs: ['java', 'mvn'],
    },
    {
      name: 'found',
      about: 'the losses that the torture tool has found in stores occur without the tool',
      run: 'node test/torture/found/run.mjs',
      needs: ['prlimit', 'apt-get'],
    },
    {
      name: 'planted:all',
      about: 'the torture tool finds every planted bug, of one node and of three',
      run: ['node test/torture/planted/run.mjs replicated --jobs 3', 'node test/torture/planted/run.mjs'],
    },
    {
      name: 'hosts:real',
      about: 'faults of whole hosts with two real processes each',
      run: ['kill', 'net', 'power', 'disk', 'kafka', 'amqp'].map((level) => `${torture} ${level} --nodes-per-host 2`),
      inputs: null,
      needs: ['root'],
    },
    {
      name: 'backlogs',
      about: 'three processes with a heap of 256 MiB reach the memory alarm, restart and are drained',
      run: 'node test/operations/backlogs.mjs',
    },
    {
      name: 'objects:minio',
      about: "a topic of ten times its disk, and its backups, which take three times its size; size: the disk's MiB",
      size: 2048,
      run: ({ size }) =>
        [`run.mjs ${10 * size} ${size}`, 'replay.mjs', 'restore.mjs'].map(
          (words) => `node test/objects/minio/${words}`,
        ),
      needs: ['root', 'java', 'minio'],
    },
    {
      name: 'soak',
      about: 'real processes under faults, with new seeds; size: minutes for each of nine kinds of fault',
      size: 20,
      run: ({ size }) =>
        [
          ...['kill', 'net', 'net --packets', 'disk', 'tier', 'power --nodes 1'],
          ...['ext4', 'xfs', 'btrfs'].map((name) => `power --fs ${name}`),
        ].map((level) => `${torture} ${level} --strikes 30 --patience 15m --budget ${size}m`),
      inputs: null,
      needs: ['root'],
    },
    {
      name: 'results',
      about: 'measures the tables of the results page for an hour, or the named ones, and rewrites the page',
      run: 'npm run --silent measure -- results --measure',
      needs: ['root', 'java', 'mvn', 'go', 'micromamba'],
      isAlone: true,
    },
  ],
);

/** @type {import('./row.mjs').Row[]} */
export const ROWS = [...SET_UP, ...CI_AND_RELEASE, ...CI, ...RELEASE, ...SIMULATIONS, ...REAL_PROCESSES];
