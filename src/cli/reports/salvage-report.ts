/** What `varve table salvage` prints. */
import { isUtf8 } from 'node:buffer';
import { quoted } from '../../input/terminal-text.js';
import type { Doubt } from '../../table/transfer/lossy-replay.js';
import type { Damage, Salvaged } from '../../table/transfer/salvage.js';
import { plural } from './plural.js';

const SHOWN = { keys: 3, gaps: 20 };
const MEANINGS: Readonly<Record<Doubt, string>> = {
  missing: 'whose value cannot be read',
  outdated: 'that a lost write may have changed or deleted',
  uncertain: 'whose last write may or may not have been applied',
};

export class SalvageReport {
  readonly counts: Record<Doubt, number> = { missing: 0, outdated: 0, uncertain: 0 };
  readonly #examples: Record<Doubt, string[]> = { missing: [], outdated: [], uncertain: [] };

  add(key: Buffer, doubt: Doubt): void {
    if (this.counts[doubt]++ < SHOWN.keys)
      this.#examples[doubt].push(isUtf8(key) ? quoted(key.toString()) : `hex ${quoted(key.toString('hex'))}`);
  }

  isWhole({ hasLostKeys }: Salvaged): boolean {
    return !hasLostKeys && Object.values(this.counts).every((count) => count === 0);
  }

  lines(salvaged: Salvaged, target: string): string[] {
    const { damage, keys, hasLostKeys } = salvaged;
    const lines = [`salvaged ${plural(keys, 'key')} into ${target}`, ...damage.slice(0, SHOWN.gaps).map(damageLine)];
    if (damage.length > SHOWN.gaps)
      lines.push(`unreadable: ${damage.length - SHOWN.gaps} more ranges, which --json lists`);
    for (const [doubt, count] of Object.entries(this.counts) as [Doubt, number][]) {
      const examples = this.#examples[doubt].join(', ') + (count > SHOWN.keys ? ', …' : '');
      if (count > 0) lines.push(`${doubt}: ${plural(count, 'key')} ${MEANINGS[doubt]}: ${examples}`);
    }
    if (hasLostKeys) lines.push('Keys that a lost write has created may be missing too. Their names are unknown.');
    if (this.isWhole(salvaged)) lines.push('No key is missing or outdated.');
    return lines;
  }
}

function damageLine({ offset, end, reason, after, before }: Damage): string {
  const offsets = end === Infinity ? `any offsets from ${offset} on` : `offsets from ${offset} up to ${end}`;
  const times = Object.entries({ after, before }).flatMap(([word, time]) =>
    time === undefined ? [] : `${word} ${new Date(time).toISOString()}`,
  );
  return `unreadable: ${offsets}${times.length === 0 ? '' : `, written ${times.join(' and ')}`}\n  ${reason}`;
}
