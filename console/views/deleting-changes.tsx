/** The changes of settings that can delete stored data. The console asks before it makes one. */
import { manage, type PolicyRow, type SettingChanges, type TopicDetails } from '../api.js';
import { ask } from '../components/dialog.js';
import { plural } from '../format.js';

/** The settings of a topic that delete more if they are lower. The last two do so only with compaction. */
const RETENTION_LIMITS = ['retentionMs', 'retentionBytes'];
const COMPACTION_LIMITS = ['deleteRetentionMs', 'minCompactionLagMs'];
const POLICY_LIMITS = ['message-ttl', 'expires', 'max-length', 'max-length-bytes'];
/** The largest page of RabbitMQ's API. */
const QUEUES_COUNTED = 500;

/** A limit that is absent or −1 allows everything. */
const limitOf = (value: unknown): number => (typeof value === 'number' && value >= 0 ? value : Infinity);

export function deletesRecords({ settings }: TopicDetails, changes: SettingChanges): boolean {
  const cleanups = (cleanup: unknown): string[] => String(cleanup ?? 'delete').split(',');
  const [before, after] = [cleanups(settings['cleanup']), cleanups(changes['cleanup'] ?? settings['cleanup'])];
  // An emptied field returns to Varve's default, which only the node knows.
  const isLowered = (name: string): boolean =>
    changes[name] === null || limitOf(changes[name]) < limitOf(settings[name]);
  return (
    after.some((cleanup) => !before.includes(cleanup)) ||
    RETENTION_LIMITS.some(isLowered) ||
    (after.includes('compact') && COMPACTION_LIMITS.some(isLowered))
  );
}

export function dropsMessages(policy: PolicyRow, earlier: PolicyRow | undefined): boolean {
  const hasSameQueues = (['pattern', 'applyTo', 'priority'] as const).every((key) => policy[key] === earlier?.[key]);
  const [before, after] = [hasSameQueues ? earlier!.definition : {}, policy.definition];
  return (
    POLICY_LIMITS.some((key) => limitOf(after[key]) < limitOf(before[key])) ||
    (after['max-age'] !== undefined && after['max-age'] !== before['max-age']) ||
    (before['overflow'] === 'reject-publish' && after['overflow'] !== 'reject-publish')
  );
}

/** @returns the messages of the queues whose names match; null if that is not known */
export async function messagesUnder({ vhost, pattern }: PolicyRow): Promise<number | null> {
  const query = { name: pattern, use_regex: true, page: 1, page_size: QUEUES_COUNTED, columns: 'messages' };
  const page: { page_count: number; items: { messages?: number }[] } = await (
    await manage('GET', ['queues', vhost], query)
  ).json();
  const total = page.items.reduce((sum, { messages = Number.NaN }) => sum + messages, 0);
  return page.page_count > 1 || Number.isNaN(total) ? null : total;
}

interface Deletion {
  /** What holds the data. It must be typed. */
  name: string;
  noun: 'record' | 'message';
  /** How many it holds; null if that is not known. */
  most: number | null;
  /** @returns what happened, for the toast */
  save(): Promise<string>;
}

/** Saves at once if there is nothing to delete. Otherwise a question replaces the open form. */
export async function saveIfConfirmed({ name, noun, most, save }: Deletion): Promise<string> {
  if (most === 0) return save();
  const amount = most === null ? `an unknown number of ${noun}s` : `up to ${plural(most, noun)}`;
  ask({
    title: `Delete ${noun}s?`,
    body: <p>This change can delete {amount}. That cannot be undone.</p>,
    action: { verb: 'Save and delete', confirm: name, run: save },
  });
  return '';
}
