/**
 * Shows each risk that the survey names by its fault, on four Kafka brokers in three racks. Each topic has a twin, which gets the
 * printed command through a shell. It exits with 1 unless the topic loses acknowledged records and its twin loses none.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Option } from 'commander';
import { freePorts } from '../../harness/free-ports.js';
import { loopDevices, type PoweredDisks, whyNoLoopDevices } from '../../harness/power/power-supply.js';
import { markdownTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import type { ServerProcess } from '../../harness/server-process.js';
import { VarveError } from '../../src/errors/errors.js';
import { decodeBatch } from '../../src/record/decode.js';
import { inWorkspace, say, type Workspace } from '../machine/workspace.js';
import { install, mavenPackage, runTool } from '../peers/install.js';
import { kafka, startKafkaNode, VERSION } from '../peers/kafka.js';
import { RISK_KINDS, type RiskKind } from '../survey/risks.js';
import { batchOf, JVM_FLAGS, KafkaTopics, type NewTopic } from './survey/kafka-topics.js';

/** The racks of brokers 1 to 4. The controller is a fifth node, which no fault touches. */
const RACKS = ['a', 'a', 'b', 'c'];
const RECORDS = 100;
const STOP_MS = 120_000;

interface Scenario {
  readonly topics: readonly (readonly [replicas: number[], configs: NewTopic['configs']])[];
  /** The brokers that are down during the second of two writes. */
  readonly down?: readonly number[];
  /** For a risk that exists only while those brokers are down: the twin's replicas, whose last one is started before the fault. */
  readonly recovering?: number[];
  readonly fault: (lab: Lab, exposed: readonly string[]) => Promise<void>;
}

const TWO = { 'min.insync.replicas': 2 };
const loseDisk = (lab: Lab): Promise<void> => lab.destroy([1]);
const loseRack = (lab: Lab): Promise<void> => lab.destroy([1, 2]);

// biome-ignore format: a table
const SCENARIOS: Readonly<Record<RiskKind, Scenario>> = {
  'one-replica': { topics: [[[1], {}]], fault: loseDisk },
  'one-in-sync': { topics: [[[1, 3], {}]], down: [3, 4], recovering: [1, 4], fault: loseDisk },
  'one-rack': { topics: [[[1, 2], TWO]], fault: loseRack },
  'one-rack-in-sync': { topics: [[[1, 2, 3], TWO]], down: [3, 4], recovering: [1, 2, 4], fault: loseRack },
  'unclean-election': { topics: [[[1, 3, 4], { ...TWO, 'unclean.leader.election.enable': true }]], down: [4], fault: crashInSync },
  'min-insync': { topics: [[[1, 3, 4], {}], [[1, 3], {}]], down: [3, 4], fault: loseDisk },
  'rack-quorum': { topics: [[[1, 2, 3], TWO], [[1, 2, 3, 4], TWO]], down: [3, 4], fault: loseRack },
  'no-fsync': { topics: [[[1, 3, 4], TWO], [[1, 3, 4], { ...TWO, 'flush.ms': 0 }]], fault: (lab) => lab.cutPower() },
};

async function crashInSync(lab: Lab, exposed: readonly string[]): Promise<void> {
  await lab.kill([1, 3]);
  await lab.start([4]);
  await lab.topics.until('the unclean election', exposed, ({ leader }) => leader === 4);
}

class Lab {
  readonly topics: KafkaTopics;
  readonly #brokers: readonly ServerProcess[];
  readonly #power: PoweredDisks;

  private constructor(topics: KafkaTopics, brokers: readonly ServerProcess[], power: PoweredDisks) {
    this.topics = topics;
    this.#brokers = brokers;
    this.#power = power;
  }

  static async start({ folder, cleanup }: Workspace): Promise<Lab> {
    const missing = await whyNoLoopDevices(folder, cleanup);
    if (missing !== undefined) throw new VarveError('INVALID_CONFIG', `cannot cut the power: ${missing}`);
    const power = await loopDevices(folder, RACKS.length, cleanup);
    const [controller, ...addresses] = (await freePorts(RACKS.length + 1)).map((port) => `127.0.0.1:${port}`);
    const roles = [
      ...RACKS.map((rack, i) => `process.roles=broker\nbroker.rack=${rack}\nlisteners=PLAINTEXT://${addresses[i]}`),
      `process.roles=controller\nlisteners=CONTROLLER://${controller}`,
    ];
    const servers = roles.map((role, i) => {
      const properties = `${role}
node.id=${i + 1}
controller.quorum.voters=${roles.length}@${controller}
controller.listener.names=CONTROLLER
log.dirs=data
initial.broker.registration.timeout.ms=600000
unclean.leader.election.interval.ms=1000
`;
      return startKafkaNode(jars, { folder, cleanup, disks: power.disks }, JVM_FLAGS, i, properties);
    });
    return new Lab(await KafkaTopics.connect(addresses.join(), servers), servers.slice(0, RACKS.length), power);
  }

  async kill(ids: readonly number[]): Promise<void> {
    await Promise.all(ids.map((id) => this.#brokers[id - 1]!.kill()));
  }

  /** Starts those brokers that are down, and waits until they serve requests. */
  async start(ids: readonly number[]): Promise<void> {
    for (const id of ids) if (!this.#brokers[id - 1]!.isRunning) this.#brokers[id - 1]!.start();
    for (const id of ids) await this.topics.retry(`broker ${id}`, () => this.topics.client.broker(id));
  }

  /** Stops brokers as for a restart, so that they keep what they have. */
  async stop(ids: readonly number[]): Promise<void> {
    for (const broker of ids.map((id) => this.#brokers[id - 1]!)) {
      await broker.stop(STOP_MS);
      // A JVM exits with code 143 after SIGTERM, which counts as a failure.
      broker.failure = undefined;
    }
  }

  /** Kills brokers, and leaves their disks as after a new format. */
  async destroy(ids: readonly number[]): Promise<void> {
    await this.kill(ids);
    for (const id of ids) {
      const data = join(this.#power.disks[id - 1]!.path, 'data');
      const identity = readFileSync(join(data, 'meta.properties'), 'utf8').replace(/^directory\.id=.*$/m, '');
      for (const name of readdirSync(data)) rmSync(join(data, name), { recursive: true });
      writeFileSync(join(data, 'meta.properties'), identity);
    }
  }

  syncDisks(): void {
    for (const { path } of this.#power.disks) runTool('sync', ['--file-system', path], '/');
  }

  cutPower(): Promise<void> {
    return this.#power.cut(new Map(this.#brokers.entries()), async () => {});
  }
}

/** Maven's artifacts have Kafka's tools without their scripts. */
function paste(command: string, folder: string): void {
  const tools = { configs: 'ConfigCommand', 'reassign-partitions': 'reassign.ReassignPartitionsCommand' };
  for (const [name, main] of Object.entries(tools)) {
    const text = `#!/bin/sh\nexec java ${JVM_FLAGS.join(' ')} org.apache.kafka.tools.${main} "$@"\n`;
    writeFileSync(join(folder, `kafka-${name}.sh`), text, { mode: 0o755 });
  }
  say(`$ ${command}`);
  runTool('sh', ['-c', command], folder, { PATH: `${folder}:${process.env['PATH']}`, CLASSPATH: join(toolJars, '*') });
}

async function show(kind: RiskKind, lab: Lab, workspace: Workspace): Promise<string[][]> {
  const { topics, down = [], recovering, fault } = SCENARIOS[kind];
  const named = (suffix: string): string[] => topics.map((_, i) => `${kind}_${i}_${suffix}`);
  const [exposed, twins] = [named('exposed'), named('fixed')];
  const all = [...exposed, ...twins];
  const acknowledged = new Map(all.map((name) => [name, [] as string[]]));
  const write = async (round: string): Promise<void> => {
    const values = Array.from({ length: RECORDS }, (_, i) => `${round} ${i}`);
    const batch = await batchOf(
      values.map((value) => Buffer.from(value)),
      Date.now(),
      'none',
    );
    for (const name of all) if (await lab.topics.write(name, [batch])) acknowledged.get(name)!.push(...values);
  };
  /** Waits until the survey names the risk for exactly these topics. @returns their commands */
  const untilNamed = (names: readonly string[]): Promise<Map<string, string | undefined>> =>
    lab.topics.retry(`${kind} in ${names}`, async () => {
      const rows = (await lab.topics.survey(workspace, `${kind}_*`)).topics;
      const found = new Map(
        rows.flatMap(({ topic, risks }) =>
          risks.filter((risk) => risk.kind === kind).map(({ command }) => [topic, command]),
        ),
      );
      if (found.size === names.length && names.every((name) => found.has(name))) return found;
      throw new Error(`the survey names it in ${[...found.keys()]}`);
    });

  await lab.topics.create(
    topics.flatMap(([replicas, configs], i) => [
      { name: exposed[i]!, replicas: [replicas], configs },
      { name: twins[i]!, replicas: [recovering ?? replicas], configs },
    ]),
  );
  await write('first');
  if (recovering === undefined) {
    const commands = await untilNamed(all);
    for (const twin of twins) paste(commands.get(twin)!, workspace.folder);
    await untilNamed(exposed);
    await lab.topics.untilInSync(all);
  }
  lab.syncDisks();
  await lab.stop(down);
  await lab.topics.until('followers to drop out', all, ({ inSync }) => !inSync.some((id) => down.includes(id)));
  await write('second');
  if (recovering !== undefined) {
    await untilNamed(all);
    await lab.start(recovering);
    await untilNamed(exposed);
  }
  await fault(lab, exposed);
  await lab.start(RACKS.map((_, i) => i + 1));
  await lab.topics.untilInSync(all);
  // A write that all replicas acknowledge proves that the high watermark has caught up.
  for (const name of all) await lab.topics.write(name, [await batchOf([Buffer.from('end')], Date.now(), 'none')]);

  const { client } = lab.topics;
  const lost = new Map<string, string>();
  for (const [name, values] of acknowledged) {
    const missing = new Set(values);
    await client.readBatches(name, 0, await client.endOffset(name), (batches) => {
      for (const { value } of batches.flatMap((batch) => decodeBatch(batch, 0))) missing.delete(`${value}`);
    });
    const isAsNamed = missing.size > 0 === exposed.includes(name);
    if (!isAsNamed) process.exitCode = 1;
    lost.set(name, `${missing.size} of ${values.length}${isAsNamed ? '' : ' FAILED'}`);
    await client.deleteTopic(name);
  }
  return topics.map(([replicas, configs], i) => [
    kind,
    replicas.map((id) => RACKS[id - 1]).join(' '),
    Object.entries(configs)
      .map((pair) => pair.join('='))
      .join(', ') || 'defaults',
    lost.get(exposed[i]!)!,
    lost.get(twins[i]!)!,
  ]);
}

const flags = script(
  'measure risks',
  'inject the fault of each risk into a real Kafka; needs root, a JDK, and Maven or KAFKA_HOME',
)
  .addOption(new Option('--risks <names...>', 'the risks').choices(RISK_KINDS).default(RISK_KINDS, 'all'))
  .option('--keep', 'keep the logs')
  .parse()
  .opts<{ risks: RiskKind[]; keep?: boolean }>();
const jars = kafka.find() ?? join(install(kafka.server!, say), 'libs');
const toolJars = readdirSync(jars).includes(`kafka-tools-${VERSION}.jar`)
  ? jars
  : join(install(mavenPackage(`kafka-tools-${VERSION}`, [`org.apache.kafka:kafka-tools:${VERSION}`]), say), 'libs');

await inWorkspace(flags, async (workspace) => {
  const lab = await Lab.start(workspace);
  const rows = [['Risk', 'Racks of the replicas', 'Configs', 'Acknowledged records lost', 'With the fix']];
  for (const kind of flags.risks) {
    for (const row of await show(kind, lab, workspace)) {
      say(row.join(' | '));
      rows.push(row);
    }
  }
  process.stdout.write(`${markdownTable(rows, 3)}\n`);
  await lab.topics.client.close();
});
