/** Describes the call at which a crash struck, so that the maintainer's script (reproducer-script.ts) can find it in a run of its own. */
import { basename } from 'node:path';
import { bytesOf, pathOf, type SystemCall } from '../trace/system-calls.js';
import type { Operation, TracedDisk } from '../trace/traced-disk.js';

export interface CrashCall {
  readonly text: string;
  readonly name: string;
  /** Matches the arguments as `strace -y` prints them, in JavaScript and in Python. `{data}` stands for the data directory. */
  readonly pattern: string;
  /** The call's number among those of its name that match, in all threads. */
  readonly nth: number;
  /** How many calls of its name there were until then. */
  readonly total: number;
}

const escaped = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');

/** The first call that had not taken effect at the cut; undefined if the trace has none. */
export function crashCallOf(disk: TracedDisk, cutMs: number): CrashCall | undefined {
  const operation = disk.operations.find(({ atMs }) => atMs > cutMs);
  const call = operation?.call;
  if (call === undefined) return undefined;
  const pattern = patternOf(disk, operation!, call);
  const expression = new RegExp(pattern.replace('{data}', () => escaped(disk.root)));
  const earlier = disk.calls.filter(({ name, beginMs }) => name === call.name && beginMs <= call.beginMs);
  const matching = earlier.filter((one) => expression.test(argumentsOf(one)));
  if (!matching.includes(call)) return undefined;
  return { text: operation!.text, name: call.name, pattern, nth: matching.length, total: earlier.length };
}

/** Leaves out of the file's name what differs between runs. */
function patternOf({ temporaries }: TracedDisk, { path }: Operation, { name }: SystemCall): string {
  if (path === '') return '';
  if (path === '.') return '<{data}>';
  if (temporaries.has(path)) return name.startsWith('open') ? 'O_EXCL' : '<{data}/';
  return `[/"]${escaped(basename(path)).replace(/[\da-f]*\d[\da-f]*/gi, '[0-9a-fA-F]+')}/?[">]`;
}

function argumentsOf({ name, args }: SystemCall): string {
  const printed = (arg: string): string => (arg.startsWith('"') ? `"${bytesOf([arg])}"` : `${arg}<${pathOf(arg)}>`);
  return (name.includes('write') ? args.slice(0, 1) : args).map(printed).join(', ');
}
