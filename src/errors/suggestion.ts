const WORD_MAX = 64;
/** Words that stand for a known name, and override the edit distance, which would suggest "rocketmq" for "rabbitmq". */
const SYNONYMS = new Map([
  ['rabbitmq', 'amqp'],
  ['rabbit', 'amqp'],
  ['activemq', 'openwire'],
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

/** Whether `word` is a typo of `meant`: equal except for case, separators, and one wrong, missing, added or swapped letter. */
export function isSlipOf(word: string, meant: string): boolean {
  if (word.length > WORD_MAX) return false;
  const [a, b] = [plain(word), plain(meant)];
  const swapped = Array.from(b.slice(1), (letter, i) => b.slice(0, i) + letter + b[i] + b.slice(i + 2));
  return editDistance(a, b) <= 1 || swapped.includes(a);
}

/** Normalizes case and separators, so that cluster-id, cluster_id and clusterid compare equal. */
function plain(word: string): string {
  return word.toLowerCase().replaceAll(/[-_]/g, '');
}

function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const change = row[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(change, row[j]! + 1, next[j - 1]! + 1));
    }
    row = next;
  }
  return row[b.length]!;
}
