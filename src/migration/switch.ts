/**
 * Opens copies for writes, all of them or none. Their clients are stopped meanwhile, so no step reads what is proven already.
 *
 *   1. Watch the source for the quiet period, and until its members and open transactions are gone. `copy` still runs.
 *   2. Take the copies over, which fences every other command.
 *   3. Copy the last records and the groups' offsets, and compare what is not proven.
 *   4. Check that the source still has no clients, and open the topics in one conditional change.
 *
 * A refusal hands the copies back. An interruption after step 2 leaves them read-only, and the next switch starts again at step 1.
 */
import type { TopicSummary } from '../client/admin/topics.js';
import { sleep } from '../system/environment.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { applicationsOf } from './applications.js';
import { Copier } from './copier.js';
import { expected, patiently, Stop } from './failures.js';
import { GroupCopier } from './group-offsets.js';
import { sourceGroups } from './groups.js';
import { Handover, type SwitchResult } from './handover.js';
import { storedProofs } from './proof.js';
import { missingTopic } from './source.js';
import { activityBetween, mayHaveRecords, remainsOf, type Snapshot, takeSnapshots } from './source-activity.js';
import {
  type Clusters,
  isSwitched,
  PARALLEL_REQUESTS,
  requireCopy,
  SWITCHED,
  targetTopic,
  targetTopics,
} from './target.js';
import { type OnCompared, sourceBounds } from './topic-comparison.js';
import { switchScope, verifyTopic } from './verify.js';
import { unseenGroups } from './visibility.js';

/** With Kafka's defaults, a member's session lasts 45 s, and a transaction is aborted within 70 s. */
const LEAVE_MS = 75_000;
const POLL_MS = 500;
export const PARALLEL_TOPICS = 4;

export interface SwitchOptions {
  readonly quietMs: number;
  /** How long members and open transactions are waited for, unless the quiet period is longer. */
  readonly leaveMs?: number;
  readonly onWaiting?: (reason: string, leftMs: number) => void;
  readonly onCompared?: OnCompared;
}

type Snapshots = ReadonlyMap<string, Snapshot>;

export async function switchTopics(
  clusters: Clusters,
  names: readonly string[],
  options: SwitchOptions,
): Promise<SwitchResult[]> {
  const handover = await beginSwitch(clusters, names);
  const closed = new Set(handover.closedNames);
  await handover.withAll(async () => {
    const snapshots = await untilQuiet(clusters, handover, options);
    await handover.takeOver();
    await finishCopies(clusters, handover, snapshots, options.onCompared);
    await handover.withAll(async () => refuseRemains(handover, await lookAgain(clusters, handover, snapshots)));
    await handover.open();
  });
  const results = await handover.finish();
  await inParallel(results, PARALLEL_REQUESTS, async ({ topic, isOpen, problems }) => {
    try {
      if (isOpen && closed.has(topic)) await requireNoLateRecords(clusters, await targetTopic(clusters.target, topic));
    } catch (error) {
      problems.push(expected(error).message);
    }
  });
  return results;
}

/** Finds what would refuse a switch whatever the clients do. It changes nothing. */
export async function beginSwitch(clusters: Clusters, names: readonly string[]): Promise<Handover> {
  const { source, target, warn } = clusters;
  const handover = new Handover(clusters, names, 'switch');
  const originals = await patiently(() => source.topics());
  await handover.withEach(async ({ topic }) => {
    if (!originals.has(topic)) throw missingTopic();
  });
  await handover.find(async ({ isOpen }, copy) => {
    requireCopy(copy, originals.get(copy.name));
    if (isOpen) await requireNoLateRecords(clusters, copy);
  });
  await handover.withAll(async () => {
    const groups = await patiently(() => sourceGroups(source));
    const unseen = await patiently(() => unseenGroups(source, groups));
    await handover.withEach(async ({ problems }) => void problems.push(...unseen));
    const switched = [...(await targetTopics(target)).values()].filter(isSwitched).map(({ name }) => name);
    const moving = new Set([...names, ...switched]);
    for (const application of applicationsOf(groups, [...originals.keys()], names)) {
      const staying = application.topics.filter((topic) => !moving.has(topic));
      if (staying.length > 0)
        warn(
          `this switch leaves out ${staying.join(', ')}, which the same groups use: ${application.groups.join(', ')}`,
        );
    }
  });
  return handover;
}

/** @returns the state in which the source has come to rest */
async function untilQuiet(clusters: Clusters, handover: Handover, options: SwitchOptions): Promise<Snapshots> {
  const { quietMs, leaveMs = LEAVE_MS, onWaiting } = options;
  const { environment } = clusters.target;
  let snapshots: Snapshots = await takeSnapshots(clusters.source, handover.closedNames);
  const beganMs = environment.monotonic();
  while (!handover.isOver) {
    const [remains] = [...snapshots.values()].flatMap(remainsOf);
    const leftMs = beganMs + Math.max(quietMs, remains === undefined ? 0 : leaveMs) - environment.monotonic();
    if (leftMs <= 0) break;
    if (remains !== undefined) onWaiting?.(remains, leftMs);
    await sleep(environment, Math.min(POLL_MS, leftMs));
    snapshots = await lookAgain(clusters, handover, snapshots);
  }
  await refuseRemains(handover, snapshots);
  return snapshots;
}

/** Refuses the topics that a client has used since the last look. */
async function lookAgain({ source }: Clusters, handover: Handover, before: Snapshots): Promise<Snapshots> {
  const now = await takeSnapshots(source, handover.closedNames);
  await handover.withEach(async ({ topic }) => {
    const activity = await activityBetween(source, before.get(topic)!, now.get(topic)!);
    if (activity !== undefined) throw new Stop(activity);
  });
  return now;
}

function refuseRemains(handover: Handover, snapshots: Snapshots): Promise<void> {
  return handover.withEach(async ({ topic, problems }) => {
    for (const remains of remainsOf(snapshots.get(topic)!))
      problems.push(`${remains}: stop the clients, or repeat the switch once they have timed out`);
  });
}

async function finishCopies(
  clusters: Clusters,
  handover: Handover,
  snapshots: Snapshots,
  onCompared?: OnCompared,
): Promise<void> {
  if (handover.isOver) return;
  const { owner: migration, closedNames: patterns } = handover;
  const copied = await new Copier(clusters, { patterns, isOnce: true, migration }).run();
  await handover.withEach(async ({ topic }) => {
    const { problem } = copied.find((each) => each.topic === topic)!;
    if (problem !== undefined) throw new Stop(problem);
  });
  await handover.withEach(async (result) => {
    const { bounds, groups } = snapshots.get(result.topic)!;
    await patiently(() => new GroupCopier(clusters, migration).copy(groups, () => Number.POSITIVE_INFINITY));
    result.problems = (await verifyTopic(clusters, result.topic, switchScope(bounds, groups, onCompared))).differences;
    result.partitions = bounds.map(({ end }) => ({ end }));
  }, PARALLEL_TOPICS);
}

/** Nothing keeps a producer from writing to the source after the switch, so each repetition of the command looks for one. */
async function requireNoLateRecords(clusters: Clusters, copy: TopicSummary): Promise<void> {
  const bounds = await sourceBounds(clusters, copy.name);
  const late = bounds.reduce((sum, { end }) => sum + end, -Number(copy.properties[SWITCHED]));
  if (late <= 0) return;
  // Late markers are no loss. The switch's own proofs say from where to look for anything else.
  const { proofs } = storedProofs(copy);
  for (const [index, { end }] of bounds.entries())
    if (await mayHaveRecords(clusters.source, copy.name, index, proofs[index]?.offset ?? 0, end))
      throw new Stop(
        `the source has grown by ${late} beyond the offsets of the switch. Those records are not on Varve: stop their producer, and send them again`,
      );
}
