/**
 * Timer messages and half messages (RocketMQ's transactional messages). Both wait in a queue, and are passed to its
 * router exactly once, like dead letters.
 */
import type { DeadLetter, QueueSettings } from './types.js';

/** Why a deferred message left its queue: timer due, committed, or still undecided after `maxDeliveries`. */
export type DeferredOutcome = 'due' | 'committed' | 'abandoned';

/** The settings of a timer queue: publish with `delayMs`, and the router gets the message after that delay. */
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
