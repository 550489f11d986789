/**
 * Limits the memory of deliveries that wait for a paused consumer on a node without a replica, which copies messages
 * from the leader. Beyond a node-wide limit, the consumers that have been stalled longest return their messages.
 */
import type { Lifetime } from '../contract/waiting.js';

const MAX_BYTES = 64 * 2 ** 20;
const instances = new WeakMap<Lifetime, WaitingCopies>();

export interface CopyHolder {
  /** Returns the waiting messages to their queue, if possible. */
  giveBack(): void;
}

export class WaitingCopies {
  #bytes = 0;
  /** How many deliveries share each copied message. */
  readonly #copies = new Map<Buffer, number>();
  /** How many copied messages each consumer holds. The consumer that has been stalled longest comes first. */
  readonly #holders = new Map<CopyHolder, number>();

  /** Returns the engine's single instance. */
  static of(lifetime: Lifetime): WaitingCopies {
    if (!instances.has(lifetime)) instances.set(lifetime, new WaitingCopies());
    return instances.get(lifetime)!;
  }

  hold(holder: CopyHolder, copy: Buffer): void {
    if (!this.#copies.has(copy)) this.#bytes += copy.length;
    this.#copies.set(copy, (this.#copies.get(copy) ?? 0) + 1);
    this.#holders.set(holder, (this.#holders.get(holder) ?? 0) + 1);
    if (this.#bytes <= MAX_BYTES) return;
    for (const oldest of this.#holders.keys()) {
      oldest.giveBack();
      if (this.#bytes <= MAX_BYTES) return;
    }
  }

  release(holder: CopyHolder, copy: Buffer): void {
    decrement(this.#holders, holder);
    if (decrement(this.#copies, copy) === 0) this.#bytes -= copy.length;
  }
}

/** Decrements a key's count, and moves the key to the end of the map. */
function decrement<Key>(counts: Map<Key, number>, key: Key): number {
  const count = counts.get(key)! - 1;
  counts.delete(key);
  if (count > 0) counts.set(key, count);
  return count;
}
