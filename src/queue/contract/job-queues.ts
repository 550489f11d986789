/**
 * An application's queue is a *job queue*: it keeps failed jobs, drops nothing when it is full, and heeds ids, priorities and groups.
 * Applications and brokers make the same declarations, so a queue becomes one by its first worker or job, and its shard stores that mark.
 */
import { isRevisable } from './revisions.js';
import type { Queue, QueueSettings, QueueStats } from './types.js';

const FAILED = '/failed';
/** A name is cut to this length before a suffix is added, so that the result is a valid name. */
const MAX_STEM_LENGTH = 1000;

/** The counts of a queue for dead letters or failed jobs, before the first one has created it. */
export function emptyStats(): QueueStats {
  return { ready: 0, readyBytes: 0, unacknowledged: 0, delayed: 0, consumers: 0, oldestAt: undefined };
}

/** The metadata that the engine stores. Any other is a broker's. */
interface OwnMetadata {
  /** See declarers.ts. */
  readonly varveDeclarer?: string;
  /** The name of the queue for whose failed jobs the engine has created this one. */
  readonly varveFailedJobsOf?: string;
}

/** Whether a queue may become a job queue. One that has anything of a broker keeps that broker's rules. This is a rule of replay. */
export function mayHoldJobs({ owner, settings }: Pick<Queue, 'owner' | 'settings'>): boolean {
  const { tickets, stickyGroups, metadata = null } = settings;
  if (owner !== undefined || tickets || stickyGroups || !isRevisable(settings) || typeof metadata !== 'object')
    return false;
  for (const name in metadata) if (name !== 'varveDeclarer' && name !== 'varveFailedJobsOf') return false;
  return true;
}

/** A job queue's settings, with its defaults. */
export function withJobDefaults(settings: QueueSettings): QueueSettings {
  return { ...settings, maxPriority: settings.maxPriority ?? 255, overflow: settings.overflow ?? 'reject' };
}

/** The name of a queue that the engine creates beside another. */
export function suffixed(name: string, suffix: '/failed' | '/refused'): string {
  return name.slice(0, MAX_STEM_LENGTH).replace(/\p{Surrogate}$/u, '') + suffix;
}

/** The queue for a job queue's failures, unless it has a `deadLetter`. */
export function failedQueueOf(source: string): { readonly name: string; readonly settings: QueueSettings } {
  return {
    name: suffixed(source, FAILED),
    settings: { metadata: { varveFailedJobsOf: source } satisfies OwnMetadata },
  };
}

/** The source that a name suggests. Anybody may have given a queue such a name, so only `sourceOf` decides on rights. */
export function sourceByName(name: string): string | undefined {
  return name.endsWith(FAILED) ? name.slice(0, -FAILED.length) : undefined;
}

/** The queue for whose failed jobs the engine has created this one, if any. */
export function sourceOf({ settings }: Queue): string | undefined {
  return (settings.metadata as OwnMetadata | null | undefined)?.varveFailedJobsOf;
}
