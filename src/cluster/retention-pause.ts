/**
 * Lets the records of a restored topic keep the retention that they had left at the backup. Pure.
 *
 * The *pause* is the time from the backup to the restore. For one retention period after the restore, leaders add it to `retentionMs`. By
 * then every restored record has expired and no new one has, so the pause never delays the deletion of a new record. It is stored in the
 * topic's properties, since every later leader must know it.
 */
import type { TopicProperties, TopicRecord, TopicSettings } from '../controller/records.js';
import { RESTORING } from './partition-settings.js';

/** The time of the restore, in Unix milliseconds. */
const RESTORED_AT = 'varve.restored-at';
const PAUSE_MS = 'varve.retention-pause-ms';

export function expiresByAge({ retentionMs = -1, cleanup }: TopicSettings): boolean {
  return Number(retentionMs) >= 0 && cleanup !== 'compact';
}

/** The age beyond which a topic's records are deleted; −1 for none. */
export function effectiveRetentionMs(
  properties: TopicProperties | undefined,
  retentionMs: number,
  now: number,
): number {
  if (retentionMs < 0 || properties?.[PAUSE_MS] === undefined) return retentionMs;
  // An import may take longer than the records have left, or be resumed days later. It sets the pause again when it ends.
  if (properties[RESTORING] !== undefined) return -1;
  const isOver = now >= Number(properties[RESTORED_AT]) + retentionMs;
  // An operator can set any text, which must not shorten the retention.
  const pauseMs = Math.max(0, Number(properties[PAUSE_MS]) || 0);
  return isOver ? retentionMs : retentionMs + pauseMs;
}

/** The time as of which a backup's topic had aged: that of the backup, less the pause of an earlier restore that was still in effect. */
export function agedUntil(
  { settings, properties }: Pick<TopicRecord, 'settings' | 'properties'>,
  backedUpAt: number,
): number {
  const { [RESTORING]: _, ...finished } = properties ?? {};
  const retentionMs = Number(settings['retentionMs'] ?? -1);
  return backedUpAt - (effectiveRetentionMs(finished, retentionMs, backedUpAt) - retentionMs);
}

/** The properties of a topic that is restored `now`. @param since see `agedUntil` */
export function pauseProperties(since: number, now: number): TopicProperties {
  return { [RESTORED_AT]: `${now}`, [PAUSE_MS]: `${Math.max(0, now - since)}` };
}
