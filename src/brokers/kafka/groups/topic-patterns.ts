/** Regex subscriptions of KIP-848. Matches are cached, so a pattern is recompiled only when there is a new topic. */
import { LRUCache } from 'lru-cache';
import { matchNames } from '../coordinator/pattern.js';
import { isInternal } from '../data/topics.js';
import type { RequestContext } from '../server/contract.js';

/** The limit on cached results, one per name and pattern. */
const CACHED_NAMES_MAX = 250_000;
/** The overhead of a cached pattern, counted as this many names. */
const PATTERN_NAMES = 1000;

export class TopicPatterns {
  /** By pattern: whether each topic matched. A single pattern is kept however many topics there are. */
  readonly #cache = new LRUCache<string, ReadonlyMap<string, boolean>>({
    maxSize: CACHED_NAMES_MAX,
    sizeCalculation: ({ size }) => Math.min(size + PATTERN_NAMES, CACHED_NAMES_MAX),
  });

  /** The topics whose whole name matches, sorted. @throws KafkaError INVALID_REGULAR_EXPRESSION */
  async match(pattern: string, { node, budget }: RequestContext): Promise<string[]> {
    const names = node.cluster.view.topics.filter((topic) => !isInternal(topic)).map(({ name }) => name);
    await budget.pace(names.length);
    const known = this.#cache.get(pattern);
    const results = new Map(names.map((name) => [name, known?.get(name) === true]));
    const fresh = names.filter((name) => known?.has(name) !== true);
    if (known === undefined || fresh.length > 0) {
      for (const [i, matches] of (await matchNames(pattern, fresh, budget)).entries()) results.set(fresh[i]!, matches);
    }
    this.#cache.set(pattern, results);
    return names.filter((name) => results.get(name)).sort();
  }
}
