/** Regex subscriptions of KIP-848. Long lists of topics are matched over several event-loop turns. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { ClusterView } from '../../../main.js';
import { compilePattern } from '../coordinator/pattern.js';
import { isInternal } from '../data/topics.js';

const CACHED_MAX = 256;
const SLICE_MS = 5;

interface Compiled {
  readonly matches: (name: string) => boolean;
  /** The result for each topic of the last search. */
  known: ReadonlyMap<string, boolean>;
}

export class TopicPatterns {
  /** Least recently used first. */
  readonly #cache = new Map<string, Compiled>();

  /** The topics whose whole name matches, sorted. @throws KafkaError INVALID_REGULAR_EXPRESSION */
  async match(pattern: string, view: ClusterView): Promise<string[]> {
    const compiled = this.#cache.get(pattern) ?? { matches: await compilePattern(pattern), known: new Map() };
    this.#cache.delete(pattern);
    this.#cache.set(pattern, compiled);
    if (this.#cache.size > CACHED_MAX) this.#cache.delete(this.#cache.keys().next().value!);
    const results = new Map<string, boolean>();
    let sliceEnd = performance.now() + SLICE_MS;
    for (const { name } of view.topics.filter((topic) => !isInternal(topic))) {
      results.set(name, compiled.known.get(name) ?? compiled.matches(name));
      if (performance.now() < sliceEnd) continue;
      await nextTurn();
      sliceEnd = performance.now() + SLICE_MS;
    }
    compiled.known = results;
    return [...results.keys()].filter((name) => results.get(name)).sort();
  }
}
