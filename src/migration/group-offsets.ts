/** Copies the committed offsets of the source's groups, and compares them on both sides. */
import { SHARE_PROTOCOL } from '../brokers/kafka/groups/members.js';
import { askBroker } from '../client/admin/group-offsets.js';
import type { ClusterClient } from '../client/cluster-client.js';
import { type GroupOffset, offsetRowOf } from '../cluster/group-store.js';
import { sleep } from '../system/environment.js';
import type { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { allPages } from '../rpc/pages.js';
import { expected, mayPass, patiently } from './failures.js';
import { placeOf, type SourceGroup, sourceGroups, unreadableGroups } from './groups.js';
import { type Clusters, PARALLEL_REQUESTS } from './target.js';

const COMMIT_BYTES = 128 * 1024;
/** A running copy brings the groups' offsets at least every ten seconds. */
const CATCH_UP_MS = 15_000;
const POLL_MS = 500;

type ByPlace = ReadonlyMap<string, GroupOffset>;

function byPlace(offsets: readonly GroupOffset[]): ByPlace {
  return new Map(offsets.map((each) => [placeOf(each), each]));
}

/** The group's protocol and name on Varve. */
function keyOf({ type, name }: SourceGroup): string {
  return `${type === 'share' ? SHARE_PROTOCOL : 'kafka'} ${name}`;
}

async function targetOffsets(target: ClusterClient, group: SourceGroup): Promise<ByPlace> {
  const rows = await allPages(async (from) => {
    const [, ...page] = await askBroker(target, ['offsets', keyOf(group), from]);
    return page;
  });
  return byPlace(
    rows.map(([topic, partition, offset, metadata, isCopied = false]) => ({
      topic,
      partition,
      offset,
      isCopied,
      ...(metadata && { metadata }),
    })),
  );
}

export async function groupDifferences(
  clusters: Clusters,
  groups: readonly SourceGroup[],
  topic: string,
): Promise<string[]> {
  const differences: string[][] = [];
  await inParallel(groups.entries(), PARALLEL_REQUESTS, async ([i, group]) => {
    const wanted = group.offsets.filter((each) => each.topic === topic);
    if (wanted.length > 0) differences[i] = await patiently(() => compareGroup(clusters, group, wanted));
  });
  return differences.flat();
}

/** A group that is consuming is never at one offset on both sides. Its copy must get to where it was, and not beyond where it is. */
async function compareGroup(
  { source, target }: Clusters,
  listed: SourceGroup,
  wanted: readonly GroupOffset[],
): Promise<string[]> {
  const { name } = listed;
  const { environment } = target;
  for (const deadline = environment.monotonic() + CATCH_UP_MS; ; await sleep(environment, POLL_MS)) {
    const actual = await targetOffsets(target, listed);
    const unequal = wanted.filter((each) => differenceOf(each, actual) !== undefined);
    if (unequal.length === 0) return [];
    const [group] = await sourceGroups(source, { only: name });
    const latest = byPlace(group?.offsets ?? []);
    const differences = unequal.flatMap((was) => {
      const is = latest.get(placeOf(was)) ?? was;
      const { offset = -1 } = actual.get(placeOf(was)) ?? {};
      return was.offset < offset && offset < is.offset ? [] : (differenceOf(is, actual) ?? []);
    });
    const isIdle = group?.state === 'Empty' && wanted.every((each) => differenceOf(each, latest) === undefined);
    if (differences.length === 0 || isIdle || environment.monotonic() > deadline)
      return differences.map((difference) => `group "${name}", ${difference}`);
  }
}

function differenceOf(wanted: GroupOffset, actual: ByPlace): string | undefined {
  const { offset = 'none', metadata } = actual.get(placeOf(wanted)) ?? {};
  const where = `partition ${wanted.partition}`;
  if (offset !== wanted.offset) return `${where}: offset ${wanted.offset} on the source, and ${offset} on Varve`;
  return metadata === wanted.metadata ? undefined : `${where}: the offset's metadata differs`;
}

/** Commits the source's offsets on Varve. It lowers only those that a migration has committed, since others may be a consumer's progress. */
export class GroupCopier {
  readonly #clusters: Clusters;
  readonly #migration: string;
  /** The offsets that were last copied, by group and partition. Those of share groups, and those that were copied below feature level 9, carry no mark. */
  readonly #copied = new Map<string, Map<string, number>>();

  constructor(clusters: Clusters, migration: string) {
    this.#clusters = clusters;
    this.#migration = migration;
  }

  /** @param limitOf the highest offset to commit in a partition; undefined to leave it out */
  async copy(groups: readonly SourceGroup[], limitOf: (place: GroupOffset) => number | undefined): Promise<void> {
    const names = new Set(groups.map(({ name }) => name));
    for (const name of this.#copied.keys()) if (!names.has(name)) this.#copied.delete(name);
    for (const problem of unreadableGroups(groups)) this.#clusters.warn(problem);
    let failure: unknown;
    await inParallel(groups, PARALLEL_REQUESTS, async (group) => {
      await this.#copyGroup(group, limitOf).catch((error: VarveError) => {
        if (mayPass(expected(error))) failure = error;
        else this.#clusters.warn(`the offsets of group "${group.name}" are not copied. On Varve: ${error.message}`);
      });
    });
    if (failure !== undefined) throw failure;
  }

  async #copyGroup(group: SourceGroup, limitOf: (place: GroupOffset) => number | undefined): Promise<void> {
    const { name, offsets } = group;
    const { target, warn } = this.#clusters;
    const wanted = offsets.map((each) => ({ each, limit: limitOf(each) })).filter(({ limit }) => limit !== undefined);
    if (wanted.length === 0) return;
    const actual = await targetOffsets(target, group);
    const copied = this.#copied.get(name) ?? new Map<string, number>();
    this.#copied.set(name, copied);
    const changes: GroupOffset[] = [];
    for (const { each, limit } of wanted) {
      const { offset: found = -1, metadata, isCopied } = actual.get(placeOf(each)) ?? {};
      const offset = Math.min(each.offset, Math.max(limit!, found));
      if (found === offset && metadata === each.metadata) copied.set(placeOf(each), offset);
      else if (found <= offset || isCopied || found === copied.get(placeOf(each))) changes.push({ ...each, offset });
      else
        warn(
          `${each.topic}: group "${name}" is further on Varve than on the source, and is left there. To take the source's offsets, run "varve group reset" with --to earliest. To keep Varve's, delete those on the source`,
        );
    }
    while (changes.length > 0) {
      const some: GroupOffset[] = [];
      for (let bytes = 0; bytes < COMMIT_BYTES && changes.length > 0; some.push(changes.pop()!))
        bytes += Buffer.byteLength(JSON.stringify(changes.at(-1)));
      await askBroker(target, ['commit', keyOf(group), some.map(offsetRowOf), this.#migration]);
      for (const each of some) copied.set(placeOf(each), each.offset);
    }
  }
}
