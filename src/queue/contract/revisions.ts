/**
 * How a declaration changes an existing queue. Only one with a higher `revision` does, so old and new code can run side by side. The shard
 * holds the revised settings, beneath those of policies. The topology's copy of the queue keeps the first ones.
 */
import type { Queue, QueueSettings } from './types.js';

export const REVISABLE = ['maxDeliveries', 'backoffMs', 'ackTimeoutMs', 'deadLetter'] as const;
/** A revision changes these only if it has them, and only in a queue that may hold jobs. */
export const OPTIONALLY_REVISED = [
  'ttlMs',
  'deduplicationMs',
  'maxPriority',
  'maxLength',
  'maxBytes',
  'overflow',
] as const;

/** A revision has all fields of `REVISABLE`. One that is undefined removes the setting. */
export type Revision = Pick<QueueSettings, 'revision' | (typeof REVISABLE | typeof OPTIONALLY_REVISED)[number]>;

export function revisionOf({ revision, maxDeliveries, backoffMs, ackTimeoutMs, deadLetter }: QueueSettings): Revision {
  return { revision, maxDeliveries, backoffMs, ackTimeoutMs, deadLetter };
}

export function optionallyRevised(settings: QueueSettings): Revision {
  return Object.fromEntries(
    OPTIONALLY_REVISED.flatMap((name) => (settings[name] === undefined ? [] : [[name, settings[name]]])),
  );
}

/** A broker relies on its router getting every message that leaves the queue, so such a queue changes only through policies. */
export function isRevisable({ deadLetter }: QueueSettings): boolean {
  return deadLetter === undefined || 'queue' in deadLetter;
}

export function withRevision(queue: Queue, revision: Revision | undefined): Queue {
  return revision === undefined ? queue : { ...queue, settings: { ...queue.settings, ...revision } };
}
