/**
 * Rules of replay. A log is applied again at every start, and must come to the state that it had when it was written, however old it is.
 * So when a machine's behaviour changes, the old one stays for the earlier entries, for good. Each machine names those changes in one table.
 *
 * `apply` asks `follows` with the level that its log has recorded. A sender asks `supports` (features.ts) with the level of its peers, which
 * has a minimum. The two levels have different types, so that neither is taken for the other.
 */
declare const RULES: unique symbol;

/** Where a log is in the history of its machine's rules: the controller's begun level, or `Entry.version`. */
export interface ReplayLevel<Rule extends string> {
  readonly [RULES]: Rule;
}

export interface ReplayRules<Rule extends string> {
  /** @param recorded a number that comes from the machine's own log */
  replayLevel(recorded: number): ReplayLevel<Rule>;
  follows(level: ReplayLevel<Rule>, rule: Rule): boolean;
}

/** @param since the level from which each rule holds */
export function replayRules<Rule extends string>(since: Readonly<Record<Rule, number>>): ReplayRules<Rule> {
  return {
    replayLevel: (recorded) => recorded as unknown as ReplayLevel<Rule>,
    follows: (level, rule) => (level as unknown as number) >= since[rule],
  };
}

/**
 * The latest version of a machine that every node of a feature level can apply.
 * @param levels the feature level that each version needs, from version 1 on
 */
export function latestVersion(levels: readonly number[], featureLevel: number): number {
  return levels.findLastIndex((level) => level <= featureLevel) + 1;
}
