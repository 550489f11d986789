/** What a migration would copy, whether it fits, and what it would change or leave out. It only reads. */
import { localBytes } from '../backup/restore-topics.js';
import { roomOf } from '../client/admin/disk-room.js';
import { describeCluster, type TopicSummary } from '../client/admin/topics.js';
import { lackOfRoom } from '../controller/balance/room.js';
import { DEFAULT_REPLICAS, type TopicSettings } from '../controller/records.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import type { AclRule } from '../main.js';
import { retry } from '../concurrency/retry.js';
import { compareAcls, userNotes } from './access.js';
import { type Application, applicationsOf } from './applications.js';
import { copiedConfigs, optionsOf } from './configs.js';
import { expected, mayPass, patiently, Stop } from './failures.js';
import { sourceGroups } from './groups.js';
import { missingTopic, type Source, type SourceTopic } from './source.js';
import { type Clusters, isSwitched, PARALLEL_REQUESTS, requireCopy, targetTopics } from './target.js';
import { chosenWithHidden, unseenGroups } from './visibility.js';

/** A copy begins with a plan, and need not wait long for the groups' coordinators, or for the topics' leaders. */
const WAIT_MS = 5000;

export interface TopicPlan {
  readonly topic: string;
  readonly state: 'new' | 'copy' | 'switched';
  readonly partitions: number;
  readonly replicas: number;
  /** The size of one replica; null if the source does not tell it. */
  readonly bytes: number | null;
  readonly configs: Readonly<Record<string, string>>;
  readonly groups: readonly string[];
}

export interface Plan {
  readonly topics: TopicPlan[];
  /** The topics that one switch should name together. */
  readonly applications: Application[];
  /** What the new topics need on each node, if they are spread evenly. */
  readonly nodes: { readonly id: number; readonly neededBytes: number; readonly roomBytes: number | null }[];
  readonly acls: readonly AclRule[];
  /** What Varve treats differently, or does not copy. */
  readonly notes: string[];
  /** What would stop a topic, or the whole copy. */
  readonly problems: string[];
}

/** Two replicas survive no failure under Raft, and systems on object stores report one. */
export function replicasOf({ replicas }: SourceTopic): number {
  return Math.max(DEFAULT_REPLICAS, replicas);
}

export function requireCopyable(original: SourceTopic | undefined, copy: TopicSummary | undefined): asserts original {
  if (original === undefined) throw missingTopic();
  if (original.isInternal) throw new Stop('an internal topic cannot be copied');
  if (copy !== undefined) requireCopy(copy, original);
}

/** @param readsRecords looks at two batches of each partition, which a copy that is about to read them all can skip */
export async function planMigration(
  clusters: Clusters,
  patterns: readonly string[],
  readsRecords = true,
): Promise<Plan> {
  const { source, target } = clusters;
  const [originals, copies, { nodes }] = [
    await patiently(() => source.topics()),
    await targetTopics(target),
    await describeCluster(target),
  ];
  const names = await chosenWithHidden(clusters, originals, patterns);
  const allConfigs = await patiently(() => source.configs(names));
  const sizes = await source.sizes(names.flatMap((name) => originals.get(name)?.partitions ?? []));
  const acls = await compareAcls(clusters);
  const plan: Plan = { topics: [], applications: [], nodes: [], acls: acls.rules, notes: [], problems: [] };
  const groups = await retry(target.environment, { when: mayPass, timeoutMs: WAIT_MS }, () =>
    sourceGroups(source),
  ).catch((error: unknown) => {
    plan.problems.push(`the groups are unknown: ${expected(error).message}`);
    return [];
  });
  let newBytes = 0;
  const deadline = target.environment.monotonic() + WAIT_MS;
  await inParallel(names, PARALLEL_REQUESTS, async (topic) => {
    const [original, copy] = [originals.get(topic), copies.get(topic)];
    try {
      requireCopyable(original, copy);
      const configs = copiedConfigs(allConfigs.get(topic)!);
      const timeoutMs = deadline - target.environment.monotonic();
      await retry(target.environment, { when: mayPass, timeoutMs }, async () => {
        await requireReadable(source, original);
        if (readsRecords) await requireCurrentFormat(source, original);
      });
      const replicas = Math.min(nodes.length, replicasOf(original));
      const known = original.partitions.flatMap((partition) => sizes.get(partition) ?? []);
      const { properties: _, ...settings } = optionsOf(configs);
      if (copy === undefined)
        for (const bytes of known) newBytes += replicas * localBytes(settings as TopicSettings, bytes);
      const notes = [...configs.notes];
      if (replicas !== original.replicas)
        notes.push(`the replication factor changes from ${original.replicas} to ${replicas}`);
      plan.notes.push(...notes.map((note) => `${topic}: ${note}`));
      plan.topics.push({
        topic,
        state: copy === undefined ? 'new' : isSwitched(copy) ? 'switched' : 'copy',
        partitions: original.partitions.length,
        replicas,
        bytes: known.length < original.partitions.length ? null : known.reduce((sum, bytes) => sum + bytes, 0),
        configs: Object.fromEntries(configs.values),
        groups: groups.filter(({ offsets }) => offsets.some((each) => each.topic === topic)).map(({ name }) => name),
      });
    } catch (error) {
      plan.problems.push(`${topic}: ${expected(error).message}`);
    }
  });
  plan.topics.sort((a, b) => (a.topic < b.topic ? -1 : 1));
  for (const { id, advertised } of nodes) {
    plan.nodes.push({
      id,
      neededBytes: Math.ceil(newBytes / nodes.length),
      roomBytes: (await roomOf(target, id)) ?? null,
    });
    if (!Object.keys(advertised).some((name) => name.startsWith('kafka')))
      plan.problems.push(
        `node ${id} has no Kafka listener, which the groups' offsets need: start it with --kafka-listen`,
      );
  }
  plan.problems.push(...shortages(plan), ...(await patiently(() => unseenGroups(source, groups))));
  plan.applications.push(...applicationsOf(groups, [...originals.keys()], names));
  const internal = [...originals.values()].filter(({ isInternal }) => isInternal).map(({ name }) => name);
  plan.notes
    .sort()
    .push(
      ...(plan.topics.some(({ bytes }) => bytes === null)
        ? ['some sizes are unknown, so Varve may lack the room']
        : []),
      ...(internal.length > 0 ? [`internal topics are not copied: ${internal.join(', ')}`] : []),
      ...groups
        .filter(({ type }) => type === 'streams')
        .map(({ name }) => `streams group "${name}" needs group.protocol=classic on Varve`),
      ...acls.notes,
      ...(await userNotes(source)),
      'broker and group configs, super users and transactional ids are not copied',
    );
  return plan;
}

export function shortages({ nodes }: Plan): string[] {
  return nodes.flatMap(({ id, neededBytes, roomBytes }) => lackOfRoom(id, neededBytes, roomBytes ?? neededBytes) || []);
}

/** Tests the right to read with an offset that is out of range, so that no records are sent. */
async function requireReadable(source: Source, { partitions }: SourceTopic): Promise<void> {
  const position = { partition: partitions[0]!, offset: Number.MAX_SAFE_INTEGER, isCompacted: false };
  const [answer] = await source.fetch([position], { partitionMaxBytes: 1, maxWaitMs: 0 });
  if (answer instanceof VarveError && !mayPass(answer)) throw answer;
}

/** A topic that was upgraded has the old format at its start, and one that is set to the old format has it at its end. */
async function requireCurrentFormat(source: Source, { partitions }: SourceTopic): Promise<void> {
  for (const [index, { start, end }] of (await source.bounds(partitions)).entries()) {
    for (const offset of start < end ? [start, end - 1] : []) {
      const position = { partition: partitions[index]!, offset, isCompacted: false };
      const [answer] = await source.fetch([position], { partitionMaxBytes: 1, maxWaitMs: 0 });
      if (answer instanceof Stop) throw new Stop(`partition ${index}: ${answer.message}`);
    }
  }
}
