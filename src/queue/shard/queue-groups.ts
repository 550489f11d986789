/** The message groups of one queue, and who may take a message of each. Group 0 stands for none, and is never blocked. */
import { invariant } from '../../main.js';
import { GroupScan } from './group-scan.js';
import { type Holder, isSame } from './holders.js';
import type { MessageList } from './message-list.js';
import type { MessageRef } from './message-ref.js';

/** How many sticky groups a queue remembers. */
const REMEMBERED = 1024;
/** Estimated memory sizes of an entry in `inBackoff`, and of one with a holder. */
const BYTES = { backoff: 80, holder: 140 };

export class QueueGroups {
  /** How many messages of each group are in backoff. Such a group is not delivered. */
  readonly inBackoff = new Map<number, number>();
  /** With `stickyGroups`: the last consumer of each group, least recent first. */
  readonly sticky = new Map<number, Holder>();
  /** The holder of each group's messages, and their count. */
  readonly #owners = new Map<number, { readonly holder: Holder; count: number }>();
  /** For the lanes in which a worker may have had to skip messages. */
  readonly #scans = new Map<MessageList, GroupScan>();

  get memoryBytes(): number {
    let bytes = this.inBackoff.size * BYTES.backoff + (this.sticky.size + this.#owners.size) * BYTES.holder;
    if (this.#scans.size > 0) for (const scan of this.#scans.values()) bytes += scan.memoryBytes;
    return bytes;
  }

  get isAnyBusy(): boolean {
    return this.#owners.size > 0 || this.inBackoff.size > 0 || this.sticky.size > 0;
  }

  /** The rule for all but workers: a holder may have several messages of a group. */
  mayHave(holder: Holder, group: number): boolean {
    const owner = this.#owners.get(group)?.holder ?? this.sticky.get(group);
    return !this.inBackoff.has(group) && (owner === undefined || isSame(owner, holder));
  }

  /** The rule for workers: takes the first message whose group has no delivery and no backoff. */
  takeJob(lanes: readonly MessageList[]): MessageRef | undefined {
    const { isAnyBusy } = this;
    for (let i = lanes.length - 1; i >= 0; i--) {
      const lane = lanes[i]!;
      if (isAnyBusy && !this.#scans.has(lane))
        this.#scans.set(lane, new GroupScan(lane, (group) => this.#owners.has(group) || this.inBackoff.has(group)));
      const scan = this.#scans.size === 0 ? undefined : this.#scans.get(lane);
      const message = scan === undefined ? lane.shift() : scan.take();
      if (message !== undefined) return message;
    }
    return undefined;
  }

  addHold(group: number, { session, id }: Holder): void {
    if (group === 0) return;
    const owner = this.#owners.get(group);
    if (owner === undefined) this.#owners.set(group, { holder: { session, id }, count: 1 });
    else owner.count++;
  }

  removeHold(group: number): void {
    if (group === 0 || --this.#owners.get(group)!.count > 0) return;
    this.#owners.delete(group);
    this.#onFreed(group);
  }

  countBackoff(group: number, change: 1 | -1): void {
    if (group === 0) return;
    const count = (this.inBackoff.get(group) ?? 0) + change;
    invariant(count >= 0, 'a group leaves its backoff as often as it enters it');
    if (count > 0) {
      this.inBackoff.set(group, count);
      return;
    }
    this.inBackoff.delete(group);
    this.#onFreed(group);
  }

  /** Must be called when a message has returned to its lane. */
  onReturned(lane: MessageList, message: MessageRef): void {
    this.#scans.get(lane)?.onReturned(message);
  }

  /** Ties a group to a consumer, and forgets the least recent one beyond the limit. */
  stick(group: number, { session, id }: Holder): void {
    if (group === 0) return;
    const { sticky } = this;
    sticky.delete(group);
    sticky.set(group, { session, id });
    if (sticky.size > REMEMBERED) sticky.delete(sticky.keys().next().value!);
  }

  unstick(consumer: Holder): void {
    for (const [group, holder] of this.sticky) if (isSame(holder, consumer)) this.sticky.delete(group);
  }

  /** Must be called when the queue has dropped its lanes and its delayed messages. */
  purge(): void {
    this.inBackoff.clear();
    this.#scans.clear();
  }

  #onFreed(group: number): void {
    for (const scan of this.#scans.values()) scan.onFreed(group);
  }
}
