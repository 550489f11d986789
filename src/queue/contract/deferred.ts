/** Timers and half messages. Both wait in a queue, and reach its router exactly once, the way a dead letter does. */
import type { DeadLetter, QueueSettings } from './types.js';

/** Why a deferred message leaves its queue: a timer is due, a half message is committed, or nobody decided it within `maxDeliveries`. */
export type DeferredOutcome = 'due' | 'committed' | 'abandoned';

/** The settings of a queue of timers: publish with `delayMs`, and the router gets the message when that has passed. */
export function timerQueue(router: string): QueueSettings {
  return { ttlMs: 0, deadLetter: { router } };
}

/** The settings of a queue of half messages: `deposit` one, and the router gets it when `decide` commits it. */
export function halfMessageQueue(router: string): QueueSettings {
  return { tickets: true, deadLetter: { router } };
}

/** Why the router of a timer or half-message queue is called for this message. */
export function outcomeOf({ reason }: DeadLetter): DeferredOutcome {
  return reason === 'expired' ? 'due' : reason === 'rejected' ? 'committed' : 'abandoned';
}
