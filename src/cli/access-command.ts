/** Shared code of `varve user`, `acl`, `vhost` and `policy`. */
import type { AccessChange } from '../access/access-changes.js';
import type { AccessDescription } from '../access/access-listing.js';
import { VarveError } from '../errors/errors.js';
import { printable } from '../input/terminal-text.js';
import { ask, type BrokerFlags, print } from './broker-command.js';
import { newTable } from './reports/topic-report.js';

export function describeAccess(flags: BrokerFlags): Promise<AccessDescription> {
  return ask(flags, (admin) => admin.describeAccess());
}

/** @param plan computes the changes from the current state, and the text to print afterwards */
export async function changeAccess(
  flags: BrokerFlags,
  plan: (current: AccessDescription) => { readonly changes: readonly AccessChange[]; readonly done: string },
): Promise<void> {
  const message = await ask(flags, async (admin) => {
    const before = await admin.describeAccess();
    const { changes, done } = plan(before);
    await admin.changeAccess(changes);
    if (changes.some(({ type }) => type === 'set-policy')) warnOfUnmatched(before, await admin.describeAccess());
    return done;
  });
  print(flags.json === true ? { done: true } : message);
}

/** Warns of the rules and policies that match nothing since a change. */
export function warnOfUnmatched(before: AccessDescription, { unmatched = [] }: AccessDescription): void {
  for (const flaw of unmatched)
    if (!before.unmatched?.includes(flaw)) process.stderr.write(`warning: ${printable(flaw)}\n`);
}

/** Prints JSON, or a table with these columns. */
export function printList<Item>(
  flags: BrokerFlags,
  what: string,
  items: readonly Item[],
  columns: Readonly<Record<string, (item: Item) => string | number>>,
): void {
  const titles = Object.keys(columns);
  const table = newTable(
    titles,
    titles.map(() => 'left'),
  );
  for (const item of items) table.push(Object.values(columns).map((cell) => printable(String(cell(item)))));
  print(flags.json === true ? items : items.length === 0 ? `no ${what}` : table.toString());
}

export function invalid(message: string): VarveError {
  return new VarveError('INVALID_ARGUMENT', message);
}
