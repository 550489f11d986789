/** The holders of a queue's messages: its consumers, and their unsettled deliveries. */
import { type LogTime, logTime } from '../../conventions/log-time.js';
import type { RemoteClient } from '../contract/types.js';
import type { MessageRef } from './message-ref.js';
import type { QueueState } from './queue-state.js';
import type { Selection } from './selection.js';

/** The holder of a delivery: a consumer, or a single `get` call. */
export interface Holder {
  readonly session: number;
  readonly id: number;
  /** The remote client that the messages go to; undefined if they are handled in the node's own process. */
  client?: RemoteClient | undefined;
}

export interface Consumer extends Holder {
  readonly queue: number;
  readonly priority: number;
  readonly isExclusive: boolean;
  readonly isSingle: boolean;
  /** Set if the consumer has a filter. */
  readonly selection: Selection | undefined;
  prefetch: number;
  limit: number;
  spent: number;
  held: number;
  /** True between the `yield` and `resume` commands, while the consumer gets no messages. */
  hasYielded?: boolean;
  /** True while the client of a worker session is not fetching its deliveries. */
  isAway?: boolean;
  /** The sessions whose end the consumer waits for. It gets no messages meanwhile. */
  awaited?: readonly number[];
  /** A job queue's worker, which gets no job of a group while another one is held, even by itself. */
  isWorker?: true;
}

/** An unsettled delivery. Like `MessageRef`, it is a class so that V8 does not allocate it in the old generation. */
export class Hold implements Holder {
  readonly session: number;
  readonly id: number;
  client: RemoteClient | undefined;
  readonly number: number;
  readonly queue: QueueState;
  readonly message: MessageRef;
  readonly deliveredAt: LogTime;
  readonly spent: number;
  /** Whether a prepared transaction has pinned this delivery, in which case only that transaction may settle it. */
  isPinned = false;
  /** If true, a single active consumer does not wait for this delivery to be settled. */
  isHandedOver = false;
  /** The delivery does not time out before this time; 0 unless its holder has extended it. */
  extendedTo = 0;

  constructor(holder: Holder, number: number, queue: QueueState, message: MessageRef, at: number, spent: number) {
    this.session = holder.session;
    this.id = holder.id;
    this.client = holder.client;
    this.number = number;
    this.queue = queue;
    this.message = message;
    this.deliveredAt = logTime(at);
    this.spent = spent;
  }
}

export function isSame(a: Holder, b: Holder): boolean {
  return a.session === b.session && a.id === b.id;
}
