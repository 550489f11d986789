/**
 * Failpoints, as FoundationDB's simulator has them: places in a program where something rare may happen on purpose. Only a simulation
 * (`simulateMachine` of varve/torture) makes any of them happen, decided by its seed.
 */

/** Decides whether a failpoint fires, and counts it. */
export type Failpoints = (name: string, probability: number) => boolean;

let failpoints: Failpoints | undefined;

/**
 * Decides whether to inject a rare fault at this point: `if (buggify('answer-late')) await sleep(5000);`
 *
 * Outside a simulation it returns false, at the cost of one comparison. In a simulation, each run enables about half of the failpoints, by
 * name. Do not call it in a state machine's `apply`, `wake`, `snapshot` or `restore`, which must behave alike on every replica.
 *
 * @param name the failpoint's name, under which the report counts it
 * @param probability the chance that an enabled failpoint fires on each call. Default 0.25
 */
export function buggify(name: string, probability = 0.25): boolean {
  return failpoints?.(name, probability) ?? false;
}

/** @internal */
export function decideFailpoints(by: Failpoints | undefined): void {
  failpoints = by;
}
