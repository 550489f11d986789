/**
 * Finds the stacks of a few calls of a program that is compiled, or written in Python. `strace -k` takes milliseconds for each call, which
 * is too slow for a recording. So after a failure the program runs again, with only those kinds of call traced, and the two runs are
 * matched up.
 */
import { FRAMES_MAX } from '../../harness/target/call-marks.js';
import { pythonStacks } from './python-stacks.js';
import { describeFrames, parseFrame } from './source-lines.js';
import { bytesOf, pathOf, type SystemCall } from './system-calls.js';

const C_LIBRARY = /\/lib(c|pthread)[.-][^/]*\(/;
/** Enough to get past the plumbing, whose frames are only known by their lines. */
const RESOLVED_FRAMES_MAX = 32;

/** The calls of the second run that may be this call of the first. */
function counterpartsOf(
  call: SystemCall,
  first: readonly SystemCall[],
  second: readonly SystemCall[],
  shapeOf: (path: string) => string,
): SystemCall[] {
  const signatureOf = ({ name, args }: SystemCall): string => {
    const paths = name.includes('write') ? [pathOf(args[0])] : args.map((arg) => pathOf(arg) || `${bytesOf([arg])}`);
    return paths.map(shapeOf).join();
  };
  const signature = signatureOf(call);
  const isAlike = (other: SystemCall): boolean => other.name === call.name && signatureOf(other) === signature;
  const [before, again] = [first.filter(isAlike), second.filter(isAlike)];
  if (!before.includes(call)) return [];
  // A descriptor's number says nothing, and differs if the second run has loaded more.
  const isSame = (a: SystemCall, b: SystemCall): boolean => a.result === b.result || !call.name.includes('write');
  if (before.length === again.length && before.every((one, i) => isSame(one, again[i]!)))
    return [again[before.indexOf(call)]!];
  const ofSameResult = again.filter((one) => isSame(one, call));
  return ofSameResult.length > 0 ? ofSameResult : again;
}

/** The innermost frames, as far as all stacks agree on them. */
function commonFrames([stack = [], ...others]: readonly (readonly string[])[]): readonly string[] {
  const differs = stack.findIndex((frame, i) => others.some((other) => other[i] !== frame));
  return differs < 0 ? stack : stack.slice(0, differs);
}

/** Gives calls of the first run the stacks that the marks of call-marks.ts have given those of the second. */
export function addMarkedStacks(
  calls: readonly SystemCall[],
  first: readonly SystemCall[],
  second: readonly SystemCall[],
  shapeOf: (path: string) => string,
): void {
  for (const call of calls)
    call.stack = commonFrames(counterpartsOf(call, first, second, shapeOf).map(({ stack }) => stack));
}

/** Gives calls of the first run the stacks that Python has marked in the second. @returns the calls that Python did not make */
export function addPythonStacks(
  calls: readonly SystemCall[],
  first: readonly SystemCall[],
  second: readonly SystemCall[],
  shapeOf: (path: string) => string,
): SystemCall[] {
  const ofPython = pythonStacks(second);
  const others: SystemCall[] = [];
  for (const call of calls) {
    const stacks = counterpartsOf(call, first, second, shapeOf).map((one) => ofPython.get(one));
    if (stacks.some(Boolean)) call.stack = commonFrames(stacks.map((stack) => stack ?? []));
    else others.push(call);
  }
  return others;
}

/** Gives calls of the first run their native stacks. @param shapeOf takes from a path what differs between runs */
export function addNativeStacks(
  calls: readonly SystemCall[],
  first: readonly SystemCall[],
  second: readonly SystemCall[],
  shapeOf: (path: string) => string,
): void {
  const native = calls.map((call) => {
    const candidates = counterpartsOf(call, first, second, shapeOf);
    const texts = commonFrames(candidates.map(({ stack }) => stack)).filter((text) => !C_LIBRARY.test(text));
    return { call, frames: texts.slice(0, RESOLVED_FRAMES_MAX).flatMap((text) => parseFrame(text) ?? []) };
  });
  const lines = describeFrames(native.flatMap(({ frames }) => frames));
  for (const { call, frames } of native) call.stack = frames.flatMap((frame) => lines.get(frame)!).slice(0, FRAMES_MAX);
}
