/**
 * Tries a switch while the clients run: it finds what would refuse one, brings the proofs up to date, and estimates the outage. It takes
 * nothing over, so `copy` goes on.
 */
import { takeSnapshots } from './source-activity.js';
import { beginSwitch, PARALLEL_TOPICS, type SwitchOptions } from './switch.js';
import type { Clusters } from './target.js';
import { switchScope, verifyTopic } from './verify.js';

/** The default of `session.timeout.ms` since Kafka 3.0. No request tells a member's own. */
export const SESSION_MS = 45_000;
/** A switch visits each partition to copy its last records, and again to compare them. A rehearsal can time only the second visit. */
const VISITS = 2;
const SHORT_PASS_MS = 1000;

/** How long a switch would take that began now, with the clients stopped. */
export interface Outage {
  /** The quiet period, or the sessions of the lingering groups if those are longer. */
  readonly waitMs: number;
  readonly workMs: number;
  /** The groups whose members do not leave when they stop. */
  readonly lingeringGroups: readonly string[];
}

export interface Rehearsal {
  readonly topics: readonly {
    readonly topic: string;
    readonly isOpen: boolean;
    readonly problems: readonly string[];
  }[];
  /** Null if a switch would be refused, or would have nothing to do. */
  readonly outage: Outage | null;
}

export async function rehearseSwitch(
  clusters: Clusters,
  names: readonly string[],
  { quietMs, onCompared }: SwitchOptions,
): Promise<Rehearsal> {
  const { environment } = clusters.target;
  const handover = await beginSwitch(clusters, names);
  // Up to here, this command has done the same as a switch: it has started, logged in, and checked the topics.
  const checksMs = 1000 * process.uptime();
  const timed = async (work: () => Promise<void>): Promise<number> => {
    const startMs = environment.monotonic();
    await work();
    return environment.monotonic() - startMs;
  };
  const lingering = new Set<string>();
  const compare = (withGroups: boolean): Promise<void> =>
    handover.withAll(async () => {
      const snapshots = await takeSnapshots(clusters.source, handover.closedNames);
      await handover.withEach(async (result) => {
        const { bounds, groups, readers } = snapshots.get(result.topic)!;
        for (const { group, linger } of readers) if (linger) lingering.add(group);
        const scope = switchScope(bounds, withGroups ? groups : [], onCompared);
        result.problems = (await verifyTopic(clusters, result.topic, scope)).differences;
      }, PARALLEL_TOPICS);
    });

  // The first pass waits for `copy` to bring the groups' offsets, which a switch does not.
  let passMs = await timed(() => compare(true));
  // Each further pass reads what has arrived during the one before, so they get shorter until only a switch's own work is left.
  for (let isShrinking = true; isShrinking; ) {
    const previousMs = passMs;
    passMs = await timed(() => compare(false));
    isShrinking = passMs > SHORT_PASS_MS && passMs < previousMs / 2;
  }
  const outage = {
    waitMs: Math.max(quietMs, lingering.size > 0 ? SESSION_MS : 0),
    workMs: Math.ceil(checksMs + VISITS * passMs),
    lingeringGroups: [...lingering].sort(),
  };
  return {
    topics: handover.results.map(({ topic, isOpen, problems }) => ({ topic, isOpen, problems })),
    outage: handover.isOver ? null : outage,
  };
}
