/** The console's sessions on this node. Adding one takes no time in proportion to their number. */
import { invariant } from '../errors/errors.js';

const SESSIONS_PER_USER = 100;
/** Beyond this many sessions, the user with the most sessions loses the oldest. */
const SESSIONS_MAX = 2000;

export class Sessions<Session extends { readonly name: string; readonly endsAt: number }> {
  /** The sessions by id, oldest first. */
  readonly #byId = new Map<string, Session>();
  /** The ids of each user's sessions, oldest first. */
  readonly #byUser = new Map<string, Set<string>>();
  /** The sets of `#byUser`, by their size. */
  readonly #bySize = Array.from({ length: SESSIONS_PER_USER + 1 }, () => new Set<Set<string>>());

  get(id: string, now: number): Session | undefined {
    const session = this.#byId.get(id);
    return session !== undefined && session.endsAt > now ? session : undefined;
  }

  add(id: string, session: Session, now: number): void {
    for (const [oldest, { endsAt }] of this.#byId) {
      if (endsAt > now) break;
      this.delete(oldest);
    }
    const own = this.#byUser.get(session.name) ?? new Set();
    if (own.size === SESSIONS_PER_USER) this.delete(firstOf(own));
    if (this.#byId.size === SESSIONS_MAX) this.delete(firstOf(firstOf(this.#bySize.findLast(({ size }) => size > 0)!)));
    this.#byId.set(id, session);
    this.#change(session.name, (ids) => ids.add(id));
  }

  delete(id: string): void {
    const session = this.#byId.get(id);
    if (session === undefined) return;
    this.#byId.delete(id);
    this.#change(session.name, (ids) => ids.delete(id));
  }

  #change(name: string, change: (ids: Set<string>) => void): void {
    const ids = this.#byUser.get(name) ?? new Set();
    this.#bySize[ids.size]!.delete(ids);
    change(ids);
    invariant(ids.size <= SESSIONS_PER_USER, 'a user has too many sessions');
    if (ids.size === 0) this.#byUser.delete(name);
    else {
      this.#byUser.set(name, ids);
      this.#bySize[ids.size]!.add(ids);
    }
  }
}

function firstOf<T>(set: ReadonlySet<T>): T {
  return set.values().next().value!;
}
