/**
 * Keeps the retention of the streams' own topics in step with their arguments and policies. A topic records what was
 * last applied, so a setting that its administrator has changed stays until the stream's arguments or policy change.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import type { TopicSettings, TopicView } from '../../main.js';
import type { Queue } from '../../queue/main.js';
import type { Table } from '../format/field-table.js';
import { argumentsInForce } from '../routing/policies.js';
import { ageMsOf, isAdopted, isStream } from '../routing/queue-declaration.js';
import type { Router } from '../routing/router.js';
import { topicOf } from './topics.js';

const APPLIED_PROPERTY = 'amqp.retention';
/**
 * The topic property with the retention inherited at creation. The topic reverts to it, since later cluster defaults do
 * not apply to existing topics.
 */
const INHERITED_PROPERTY = 'amqp.inherited-retention';
const MIB = 2 ** 20;
const CENTURY_MS = 100 * 365 * 86_400_000;
const RETRY_MS = 1000;

export type Retention = Pick<TopicSettings, 'retentionMs' | 'retentionBytes' | 'segmentBytes'>;

/** The settings that these arguments ask for. */
export function retentionOf(args: Table): Retention {
  const ageMs = ageMsOf(args.get('x-max-age')?.text);
  const bytes = args.get('x-max-length-bytes')?.integer;
  const segmentBytes = args.get('x-stream-max-segment-size-bytes')?.integer;
  return {
    ...(ageMs !== undefined && { retentionMs: Math.min(ageMs, CENTURY_MS) }),
    ...(bytes !== undefined && { retentionBytes: Math.min(bytes, Number.MAX_SAFE_INTEGER) }),
    ...(segmentBytes !== undefined && { segmentBytes: Math.max(MIB, Math.min(segmentBytes, 1024 * MIB)) }),
  };
}

type RecordedRetention = Retention & { properties: Record<string, string> };

/** The settings and the properties of a stream's new topic. */
export function firstRetention(router: Router, stream: Queue): RecordedRetention {
  const { retentionMs, retentionBytes, segmentBytes } = router.node.cluster.view.topicDefaults ?? {};
  const inherited = JSON.stringify({ retentionMs, retentionBytes, segmentBytes });
  const wanted = wantedRetention(router, stream);
  return inherited === '{}'
    ? wanted
    : { ...wanted, properties: { ...wanted.properties, [INHERITED_PROPERTY]: inherited } };
}

/** The retention settings that a stream's own topic should have, and the topic property that records them. */
function wantedRetention(router: Router, stream: Queue): RecordedRetention {
  const retention = retentionOf(argumentsInForce(stream, router.access));
  return { ...retention, properties: { [APPLIED_PROPERTY]: JSON.stringify(retention) } };
}

export async function applyRetention(router: Router, stream: Queue): Promise<void> {
  const { cluster } = router.node;
  const topic = isAdopted(stream) ? undefined : topicOf(cluster.view, stream);
  const wanted = wantedRetention(router, stream);
  if (topic === undefined || topic.properties[APPLIED_PROPERTY] === wanted.properties[APPLIED_PROPERTY]) return;
  await cluster.alterTopic(topic.name, { ...inheritedBy(topic), ...wanted }, { origin: NO_CLIENT });
}

/** Reads the inherited retention, which an administrator may have overwritten. Null means the built-in default. */
function inheritedBy({ properties }: TopicView): Record<keyof Retention, number | null> {
  const of = (name: keyof Retention): number | null => {
    const digits = new RegExp(`"${name}":(-?\\d+)`).exec(properties[INHERITED_PROPERTY] ?? '')?.[1];
    return digits === undefined ? null : Number(digits);
  };
  return { retentionMs: of('retentionMs'), retentionBytes: of('retentionBytes'), segmentBytes: of('segmentBytes') };
}

/** Applies policy changes to streams' retention. The controller's leader does this, or its successor if it fails. */
export function followPolicies(router: Router, stopped: AbortSignal): void {
  const { cluster, environment } = router.node;
  const { topology } = router.engine;
  let isDue = true;
  let isRunning = false;
  const run = async (): Promise<void> => {
    if (!isDue || isRunning || stopped.aborted || cluster.view.controller !== cluster.view.nodeId) return;
    [isDue, isRunning] = [false, true];
    try {
      await topology.whenCurrent();
      for (const stream of [...topology.queues()].filter(isStream)) await applyRetention(router, stream);
      isRunning = false;
      void run();
    } catch {
      [isDue, isRunning] = [true, false];
      environment.after(RETRY_MS, () => void run()).unref();
    }
  };
  router.access.watch(() => {
    isDue = true;
    void run();
  });
  cluster.watch(() => void run());
  void run();
}
