/**
 * Finds the moments in a traced failover at which a crash that loses one disk operation of a node could violate a durability guarantee. At
 * most moments a cluster hides such a loss: the other nodes have the same records, or a newer file has replaced the damaged one. So all of
 * these must hold:
 *
 * 1. The operation's data is still needed: its file has not been replaced or deleted, and its bytes have not been overwritten.
 * 2. A record that the node stored with or after the operation has been acknowledged or read.
 * 3. In some majority of the nodes, only this node has that record on disk. After the crash, that majority is restarted first.
 */
import { sizeAfter } from '../images/disk-model.js';
import { withBreaks } from '../trace/breaks.js';
import type { Change, TracedDisk } from '../trace/traced-disk.js';
import { type CrashState, type Loss, lossesOf } from './crash-state.js';
import { exposedOnExt4, isPossibleOnExt4 } from './ext4.js';
import { groupBy } from './lists.js';
import { type Site, type Stake, siteOf } from './sites.js';
import type { Recording } from './subject.js';
import { durabilityOf } from './syncs.js';

type Trace = Pick<Recording, 'disks' | 'ledger' | 'readyMs'>;

/** A moment at which a record was acknowledged or read, while only one node of `majority` may have had it on disk. */
interface Reliance {
  readonly atMs: number;
  /** When the node had the record on its disk. */
  readonly storedMs: number;
  readonly majority: readonly number[];
}

interface Cut {
  readonly state: CrashState;
  readonly majority: readonly number[];
}

export interface SiteStake {
  readonly site: Site;
  readonly stake: Stake;
  /**
   * The crash states to try. Empty unless `stake` is 'exposed': an acknowledged or read record depended on data that was not yet durable.
   */
  readonly cuts: readonly Cut[];
}

/**
 * The moments at which a record was acknowledged or read while some majority had it on no disk but this node's, in order of time. Each
 * comes with the majority whose other nodes stored the record last.
 */
function reliancesOn(node: number, { disks, ledger }: Trace, majorities: readonly number[][]): Reliance[] {
  const clocks = disks.map(durabilityOf);
  return [...ledger.entries]
    .flatMap(([identity, { sentMs, acknowledgedMs, readMs, settlingMs }]) => {
      const atMs = Math.min(acknowledgedMs, readMs);
      const times = clocks.map((durableMs) => durableMs(identity, sentMs));
      const othersMs = (ids: readonly number[]): number =>
        Math.min(...ids.map((id) => (id === node ? Infinity : times[id - 1]!)));
      const [majority] = majorities
        .filter((ids) => ids.includes(node) && othersMs(ids) > atMs)
        .sort((a, b) => othersMs(b) - othersMs(a) || 0);
      return majority && atMs < settlingMs ? { atMs, storedMs: times[node - 1]!, majority } : [];
    })
    .sort((a, b) => a.atMs - b.atMs);
}

/** The time at which a change's data stopped being needed, because it was overwritten, truncated or deleted; Infinity if it never was. */
function supersededMs(
  { disk, data, entries, named, inodes, atMs }: Change,
  removedMs: ReadonlyMap<unknown, number>,
): number {
  const goneMs = removedMs.get(entries ? named : inodes[0]) ?? Infinity;
  if (data?.do !== 'write') return goneMs;
  const erases = ({ data: later, atMs: laterMs }: Change): boolean => {
    if (later === undefined || laterMs <= atMs) return false;
    if (later.do === 'truncate') return later.size <= data.position;
    return later.do === 'write' && later.position <= data.position && sizeAfter(0, later) >= sizeAfter(0, data);
  };
  return Math.min(goneMs, disk.changesOf(inodes[0]!).find(erases)?.atMs ?? Infinity);
}

/** When each file lost its last name. */
function removalsOf({ changes }: TracedDisk): Map<unknown, number> {
  const times = new Map<unknown, number>();
  for (const { named, removed, atMs } of changes) {
    if (removed) times.set(removed, atMs);
    times.delete(named);
  }
  return times;
}

/**
 * Builds a crash state that loses the change `from`, if possible in a way that ext4 allows. The majority's other nodes lose everything
 * that ext4 could lose.
 */
function cutOf(from: Change, { atMs: cutMs, majority }: Reliance, { disks }: Trace): Cut {
  const exposed = exposedOnExt4({ disks: disks.filter(({ node }) => majority.includes(node)) }, cutMs);
  const others = lossesOf(exposed.filter(({ disk }) => disk !== from.disk));
  const ways: Loss[][] = [[{ from }]];
  if (exposed.includes(from))
    ways.push(lossesOf(exposed.filter(({ disk, atMs }) => disk === from.disk && atMs >= from.atMs)));
  // A write can also lose only its bytes: a file that has replaced another may keep its size, and hold zeros.
  if (from.data?.do === 'write') ways.push([{ from, range: [from.data.position, from.disk.sizeOf(from.inodes[0]!)] }]);
  const states = ways.map((losses) => ({ cutMs, losses: [...losses, ...others] }));
  return { state: states.find(isPossibleOnExt4) ?? states[0]!, majority };
}

/**
 * Returns the `Stake` and the crash states of each call site that ran under load. Sites with a write that was never synced come first.
 * @param isExt4 whether to keep only the crash states that ext4 can produce
 */
export async function stakesOf(trace: Trace, majorities: readonly number[][], isExt4: boolean): Promise<SiteStake[]> {
  const judged: { change: Change; site: Site; isReached: boolean; exposures: Reliance[] }[] = [];
  for (const disk of trace.disks) {
    const reliances = reliancesOn(disk.node, trace, majorities);
    const removedMs = removalsOf(disk);
    for await (const change of withBreaks(disk.changes.filter(({ atMs }) => atMs > trace.readyMs))) {
      const endMs = supersededMs(change, removedMs);
      const later = reliances.filter(({ atMs, storedMs }) => Math.min(atMs, storedMs) >= change.atMs && atMs < endMs);
      const exposures = later.filter(({ atMs }) => atMs < change.durableMs);
      judged.push({ change, site: siteOf(disk, change), isReached: later.length > 0, exposures });
    }
  }
  const rankOf = ({ change, exposures }: (typeof judged)[number]): number =>
    exposures.length === 0 ? 0 : change.durableMs < Infinity ? 1 : change.data ? 3 : 2;
  judged.sort((a, b) => rankOf(b) - rankOf(a) || b.exposures.length - a.exposures.length);
  return groupBy(judged, ({ site }) => site.id).map((ofSite): SiteStake => {
    const { change, site, exposures } = ofSite[0]!;
    if (exposures.length === 0)
      return { site, stake: ofSite.some(({ isReached }) => isReached) ? 'synced' : 'unreached', cuts: [] };
    // The power is cut at the first and the last moment at which a record depended on the unsynced change. At the first, no newer file can
    // stand in for the lost one. At the last, the most records depend on the change.
    const cuts = [...new Set([exposures[0]!, exposures.at(-1)!])].map((reliance) => cutOf(change, reliance, trace));
    return { site, stake: 'exposed', cuts: cuts.filter(({ state }) => !isExt4 || isPossibleOnExt4(state)) };
  });
}
