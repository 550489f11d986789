import { distance as editDistance } from 'fastest-levenshtein';

const WORD_MAX = 64;
/** Words that stand for a known name, and override the edit distance, which would suggest "rocketmq" for "rabbitmq". */
const SYNONYMS = new Map([
  ['rabbitmq', 'amqp'],
  ['rabbit', 'amqp'],
  ['activemq', 'openwire'],
  ['aclfile', 'accessFile'],
  ['args', 'arguments'],
]);

/** "Did you mean …?" for a word that is nearly one of a list. */
export function didYouMean(word: string, known: readonly string[]): string {
  // Skip overlong input, since the edit distance takes quadratic time.
  if (word.length > WORD_MAX) return `; known are ${known.join(', ')}`;
  const synonym = SYNONYMS.get(plain(word));
  if (synonym !== undefined && known.includes(synonym)) return `; did you mean "${synonym}"?`;
  let best: string | undefined;
  // Suggest nothing if more than half of the letters differ.
  let bestDistance = Math.floor(word.length / 2) + 1;
  for (const candidate of known) {
    const distance = editDistance(plain(word), plain(candidate));
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best === undefined ? `; known are ${known.join(', ')}` : `; did you mean "${best}"?`;
}

/** Normalizes case and separators, so that cluster-id, cluster_id and clusterid compare equal. */
function plain(word: string): string {
  return word.toLowerCase().replaceAll(/[-_]/g, '');
}
