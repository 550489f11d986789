/** Reduces a failing crash state to the losses that it needs, and names them. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type CrashState, isMetadata, type Loss, lossesOf, undoneBy } from './crash-state.js';
import { isPossibleOnExt4 } from './ext4.js';
import { labelOf } from './sites.js';

/** The most smaller states that are considered, including those that ext4 cannot leave. */
const CANDIDATES_MAX = 500;

/** Drops losses, and then keeps ever more changes of the others, as long as the state still fails. */
export async function shrink(
  state: CrashState,
  fails: (state: CrashState) => Promise<boolean>,
  checksMax: number,
): Promise<CrashState & { isSmallest: boolean }> {
  const { cutMs } = state;
  const isOnExt4 = isPossibleOnExt4(state);
  let { losses } = state;
  let [checks, candidates, isSmallest] = [0, 0, true];
  const mayGoOn = (): boolean => {
    isSmallest = checks < checksMax && candidates++ < CANDIDATES_MAX;
    return isSmallest;
  };
  const adopt = async (fewer: readonly Loss[]): Promise<boolean> => {
    const smaller = { cutMs, losses: fewer };
    await nextTurn();
    if (isOnExt4 && !isPossibleOnExt4(smaller)) return false;
    checks++;
    if (!(await fails(smaller))) return false;
    losses = fewer;
    return true;
  };
  const dropLosses = async (): Promise<void> => {
    for (let size = losses.length; size > 0; size >>= 1) {
      for (let at = 0; at < losses.length && mayGoOn(); ) if (!(await adopt(losses.toSpliced(at, size)))) at += size;
    }
  };
  // A tear is only the cause if the loss of the whole write does no harm.
  const isTorn = losses.some(({ range }) => range) && losses.every(({ from }) => from.failedMs > cutMs);
  if (isTorn && mayGoOn()) await adopt(lossesOf(losses.map(({ from }) => from)));
  await dropLosses();
  const needed = losses;
  for (const [i, loss] of losses.entries()) {
    const undone = loss.range ? [] : undoneBy(loss, cutMs);
    for (let [failing, passing] = [0, undone.length]; failing + 1 < passing && mayGoOn(); ) {
      const middle = (failing + passing) >> 1;
      if (await adopt(losses.with(i, { from: undone[middle]! }))) failing = middle;
      else passing = middle;
    }
  }
  // ext4 can keep more writes once its journal has lost less.
  if (isOnExt4 && losses !== needed && losses.length > 1) await dropLosses();
  return { cutMs, losses, isSmallest };
}

/** Names a loss by its operation and file, without the sizes, positions and numbers that differ between runs. */
export const causeOf = ({ from, range }: Loss): string => `${range ? 'torn-' : ''}${labelOf(from.disk, from)}`;

/** The losses of a state, without the writes that ext4 only takes along because its journal has lost something earlier. */
export function rootLosses(state: CrashState): Loss[] {
  const { cutMs, losses } = state;
  const isOnExt4 = isPossibleOnExt4(state);
  const isImplied = (loss: Loss, i: number): boolean =>
    isOnExt4 && !isMetadata(loss.from) && !isPossibleOnExt4({ cutMs, losses: losses.toSpliced(i, 1) });
  return losses.filter((loss, i) => !isImplied(loss, i));
}
