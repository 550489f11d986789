/**
 * How a declaration changes an existing queue. Only one with a higher `revision` does, so old and new code can run side by side. The shard
 * holds the revised settings, beneath those of policies. The topology's copy of the queue keeps the first ones.
 */
import { isDeepStrictEqual } from 'node:util';
import type { NodeEvent } from '../../main.js';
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
/** Bounds the warnings that are remembered, for a program that declares many queues. */
const MAX_WARNED = 1000;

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

/** Warns, once for each difference, of declarations whose settings are not those of the queue. */
export class DeclarationWarnings {
  readonly #onEvent: (event: NodeEvent) => void;
  readonly #warned = new Set<string>();

  constructor(onEvent: (event: NodeEvent) => void) {
    this.#onEvent = onEvent;
  }

  compare(given: QueueSettings, { name: queue, settings }: Queue): void {
    const names = (Object.keys(given) as (keyof QueueSettings)[]).filter(
      (name) => name !== 'revision' && given[name] !== undefined && !isDeepStrictEqual(given[name], settings[name]),
    );
    if (names.length === 0) return;
    const shown = (value: unknown): string => JSON.stringify(value) ?? 'none';
    const differences = names.map((name) => `${name} ${shown(settings[name])}, not ${shown(given[name])}`);
    const message = `queue ${JSON.stringify(queue)} exists, and keeps ${differences.join('; ')}. ${adviceFor(names, given, settings)}`;
    if (this.#warned.has(message)) return;
    if (this.#warned.size >= MAX_WARNED) this.#warned.clear();
    this.#warned.add(message);
    this.#onEvent({ level: 'warn', event: 'queue-settings-differ', details: { queue, message } });
  }
}

function adviceFor(names: readonly string[], given: QueueSettings, settings: QueueSettings): string {
  const { revision = 0 } = settings;
  const fixed = names.filter((name) => !(REVISABLE as readonly string[]).includes(name));
  if (fixed.length > 0 || !isRevisable(settings))
    return `To change ${(fixed.length > 0 ? fixed : names).join(' and ')}, delete the queue or choose another name`;
  const newer = (given.revision ?? 0) < revision ? `It has the newer revision ${revision}. ` : '';
  return `${newer}To change it, declare it with { revision: ${revision + 1} }`;
}
