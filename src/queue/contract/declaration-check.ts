/**
 * Compares an application's declaration with the queue that it has resolved to. The caller's library does that, so that programs on 0.8.0
 * still start.
 *
 * | The declaration's revision                | If a given value differs                  |
 * | ----------------------------------------- | ----------------------------------------- |
 * | is the queue's, or cannot change it       | it is refused                             |
 * | is lower, as that of old code             | a warning                                 |
 * | is higher, since the caller is no admin   | a warning, also if none differs           |
 */
import { isDeepStrictEqual } from 'node:util';
import { type NodeEvent, VarveError } from '../../main.js';
import { mayHoldJobs } from './job-queues.js';
import { isRevisable, OPTIONALLY_REVISED, REVISABLE } from './revisions.js';
import type { Queue, QueueSettings } from './types.js';

/** Bounds the warnings that are remembered, for a program that declares many queues. */
const MAX_WARNED = 1000;

export class DeclarationCheck {
  readonly #onEvent: (event: NodeEvent) => void;
  readonly #warned = new Set<string>();

  constructor(onEvent: (event: NodeEvent) => void) {
    this.#onEvent = onEvent;
  }

  /** @throws VarveError INVALID_ARGUMENT */
  compare(given: QueueSettings, queue: Queue): void {
    const { name, settings } = queue;
    const { revision: wanted = 0 } = given;
    const { revision = 0 } = settings;
    const names = (Object.keys(given) as (keyof QueueSettings)[]).filter(
      (each) => each !== 'revision' && given[each] !== undefined && !isDeepStrictEqual(given[each], settings[each]),
    );
    const isPending = wanted > revision && isRevisable(settings);
    if (names.length === 0 && !isPending) return;
    const shown = (value: unknown): string => JSON.stringify(value) ?? 'none';
    const differences = (names.length > 0 ? names : (['revision'] as const)).map(
      (each) => `${each} ${shown(settings[each])}, not ${shown(given[each])}`,
    );
    const problem = `queue ${JSON.stringify(name)} exists, and keeps ${differences.join('; ')}`;
    if (isPending)
      this.#warn(name, `${problem}. Revision ${wanted} takes effect when a client with the right admin declares it`);
    else if (wanted < revision)
      this.#warn(name, `${problem}. It has the newer revision ${revision}. ${adviceFor(names, queue)}`);
    else throw new VarveError('INVALID_ARGUMENT', `${problem}. ${adviceFor(names, queue)}`);
  }

  #warn(queue: string, message: string): void {
    if (this.#warned.has(message)) return;
    if (this.#warned.size >= MAX_WARNED) this.#warned.clear();
    this.#warned.add(message);
    this.#onEvent({ level: 'warn', event: 'queue-settings-differ', details: { queue, message } });
  }
}

function adviceFor(names: readonly string[], queue: Queue): string {
  const { settings } = queue;
  const revisable: readonly string[] = [
    ...(isRevisable(settings) ? REVISABLE : []),
    ...(mayHoldJobs(queue) ? OPTIONALLY_REVISED : []),
  ];
  const fixed = names.filter((name) => !revisable.includes(name));
  if (fixed.length > 0) return `To change ${fixed.join(' and ')}, delete the queue or choose another name`;
  const needsLevel = OPTIONALLY_REVISED.some((name) => names.includes(name));
  return `To change it, declare it with { revision: ${(settings.revision ?? 0) + 1} }${needsLevel ? ', once no node runs 0.8.0' : ''}`;
}
