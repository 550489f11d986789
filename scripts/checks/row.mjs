/** What a row of the table of checks is, and how names select rows. */

/**
 * @typedef {object} Row
 * @property {string} name `GROUP` or `GROUP:PART`. A group's name selects its parts.
 * @property {(keyof typeof TIERS)[]} tiers
 * @property {string} about
 * @property {string | string[] | ((choice: Choice) => string | string[])} run Commands for bash, in the root of the clone. All run,
 *   even after one has failed. Exit code 3 means that a command cannot run on this machine, and has said why.
 * @property {string[] | null} inputs Git pathspecs. A pass is remembered until one of these files changes; with null, it never is.
 * @property {string[]} [outputs] Folders that it writes for the rows that require it.
 * @property {string[]} [needs] Programs, or keys of `PROBES`. The row is skipped where one is missing.
 * @property {string[]} requires Earlier rows that must pass first. They run even if nobody has named them.
 * @property {string[]} [after] Earlier rows that must have ended, if they run at all.
 * @property {keyof typeof LANES} [lane] The default is `main`.
 * @property {boolean} [isAlone] Nothing runs beside it.
 * @property {number} [seed] The default of `--seed`. A row without one takes no seed.
 * @property {number} [size] The default of `--size`. The `about` says what it counts, if not seeds.
 * @property {number} [sample] The size that goes with a chosen seed. It makes the row a generator, which the search for new seeds plays.
 *
 * @typedef {{ seed: number, size: number, seeds: string }} Choice `seeds` is the range of `size` seeds from `seed`, as `1..500`.
 */

/** In a strict tier, a skipped row fails. `limitS` ends a command that hangs. */
export const TIERS = {
  ci: { overlaps: true, limitS: 1800 },
  release: { overlaps: true, isStrict: true },
  long: {},
};

/** In a tier that overlaps, the lanes run side by side, and each starts its rows in the order of the table. */
export const LANES = {
  main: { slots: 1, niceness: 0, limitFactor: 1 },
  // Real clusters under faults mostly wait.
  waiting: { slots: 1, niceness: 0, limitFactor: 1 },
  // These rows depend on no clock, and take the CPU time that is left over. Two at a time keep two cores busy at the end.
  spare: { slots: 2, niceness: 19, limitFactor: 2 },
};

export const laneOf = (row) => LANES[row.lane ?? 'main'];

/** Commands that succeed if the machine has what the key names. */
export const PROBES = {
  root: '[ "$(id -u)" = 0 ]',
  zig: '[ -n "$ZIG" ] || command -v zig',
};

/** A mistake on the command line. */
export class UsageError extends Error {}

/** The seed and size of a run. Each is undefined if the row takes none. */
function choiceOf(row, { seed, size }) {
  const isSampled = seed !== undefined && row.seed !== undefined;
  return {
    seed: isSampled ? seed : row.seed,
    size: row.size && (size ?? (isSampled ? row.sample : undefined) ?? row.size),
  };
}

/** The command line that repeats a run. */
export function replayOf(row, wish = {}) {
  const chosen = Object.entries(choiceOf(row, wish)).filter(([, value]) => value !== undefined);
  return ['npm run check --', row.name, ...chosen.map(([field, value]) => `--${field} ${value}`)].join(' ');
}

export function commandsOf(row, { extra = [], ...wish } = {}) {
  const choice = choiceOf(row, wish);
  const seeds = `${choice.seed}..${choice.seed + choice.size - 1}`;
  const commands = [typeof row.run === 'function' ? row.run({ ...choice, seeds }) : row.run].flat();
  const quoted = extra.map((word) => (/^[\w.,=/:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`));
  return commands.with(-1, [commands.at(-1), ...quoted].join(' '));
}

/** The rows of that name or group. Those of the tier come first, so `mutants` means fewer of them in a release than in a campaign. */
export function rowsNamed(rows, name, tier) {
  const group = rows.filter((row) => row.name === name || row.name.startsWith(`${name}:`));
  if (group.length === 0) throw new UsageError(`unknown check "${name}"; "npm run check" lists them`);
  const inTier = group.filter((row) => row.tiers.includes(tier));
  if (inTier.length > 0) return inTier;
  const exact = group.filter((row) => row.name === name);
  return exact.length > 0 ? exact : group;
}

/** The chosen rows and all that they require, in the order of the table. */
export function withRequired(rows, chosen) {
  const names = new Set(chosen.map((row) => row.name));
  for (const row of rows.toReversed()) {
    if (names.has(row.name)) for (const name of row.requires) names.add(name);
  }
  return rows.filter((row) => names.has(row.name));
}
