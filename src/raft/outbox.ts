/**
 * Holds outgoing messages until the hard state under which they were created is durable.
 *
 * A message is tagged with the current hard state, and waits until that state or a later one is durable. Messages stay
 * in order. Held messages are dropped when the term changes, which is always safe in Raft. A held message is also
 * replaced by a later one that supersedes it, so a stuck disk cannot make the queue grow without bound.
 */
import { invariant } from './invariant.js';
import { sameMember } from './membership.js';
import type { HardState, Message } from './types.js';

interface Held {
  readonly message: Message;
  readonly version: number;
}

const NONE: readonly Message[] = [];

export class Outbox {
  #state: HardState;
  /** Counts hard state changes. Those up to `#issuedVersion` went to the driver; those up to `#durable` are on disk. */
  #version = 0;
  #durable = 0;
  #issued: { readonly state: HardState; readonly version: number }[] = [];
  #issuedVersion = 0;
  #held: Held[] = [];
  #ready: Message[] | undefined;

  constructor(durable: HardState) {
    this.#state = durable;
  }

  get state(): HardState {
    return this.#state;
  }

  get term(): number {
    return this.#state.term;
  }

  get vote(): number {
    return this.#state.vote;
  }

  /** Whether every hard state change so far is durable. */
  get settled(): boolean {
    return this.#durable === this.#version;
  }

  /** Records a new term, a vote, or a change of abstention. */
  setState(state: HardState): void {
    const { term, vote } = this.#state;
    // One vote per term, and terms never decrease.
    invariant(
      state.term > term || (state.term === term && (vote === 0 || vote === state.vote)),
      () => `hard state would go from (term ${term}, vote ${vote}) to (term ${state.term}, vote ${state.vote})`,
    );
    if (same(state, this.#state)) return;
    if (state.term > term) this.#held = [];
    this.#state = state;
    this.#version++;
  }

  send(message: Message): void {
    if (this.settled) {
      invariant(this.#held.length === 0, () => 'a message would overtake others that wait for a durable hard state');
      this.#release(message);
      return;
    }
    const replaced = this.#held.findIndex(({ message: earlier }) => supersedes(message, earlier));
    if (replaced >= 0) this.#held.splice(replaced, 1);
    this.#held.push({ message, version: this.#version });
  }

  /** Called when `state` and all earlier hard states are on disk. Releases the messages that waited for them. */
  durable(state: HardState): void {
    const at = this.#issued.findLastIndex((issued) => same(issued.state, state));
    invariant(at >= 0, () => `hard state of term ${state.term} became durable but was never issued`);
    this.#durable = this.#issued[at]!.version;
    this.#issued.splice(0, at + 1);
    let released = 0;
    while (released < this.#held.length && this.#held[released]!.version <= this.#durable) released++;
    for (const { message } of this.#held.splice(0, released)) this.#release(message);
  }

  #release(message: Message): void {
    if (this.#ready === undefined) this.#ready = [message];
    else this.#ready.push(message);
  }

  /** Returns the state to persist, once per change. */
  takeState(): HardState | undefined {
    if (this.#issuedVersion === this.#version) return undefined;
    this.#issuedVersion = this.#version;
    this.#issued.push({ state: this.#state, version: this.#version });
    return this.#state;
  }

  takeMessages(): readonly Message[] {
    const messages = this.#ready ?? NONE;
    this.#ready = undefined;
    return messages;
  }

  get hasOutput(): boolean {
    return this.#ready !== undefined || this.#issuedVersion !== this.#version;
  }
}

function same(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.forgot === b.forgot;
}

/**
 * Whether a later message makes an earlier one redundant. It does if both are of the same kind, except for rejections, which each answer
 * one request.
 */
function supersedes(later: Message, earlier: Message): boolean {
  if (!sameMember(later.to, earlier.to) || later.type !== earlier.type) return false;
  return later.type !== 'append-reply' || (later.rejectedStart < 0 && (earlier as typeof later).rejectedStart < 0);
}
