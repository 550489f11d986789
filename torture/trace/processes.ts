/** What the kernel knows about the traced processes, as far as their calls depend on it: descriptors, working directories and umasks. */
import { resolve } from 'node:path';
import { procFile } from '../../harness/process-cost.js';
import { type CallMark, parseCallMark } from '../../harness/target/call-marks.js';
import type { Inode } from './data-directory.js';
import { bytesOf, numberOf, pathOf, type SystemCall } from './system-calls.js';

/** An open file description, which duplicated and inherited descriptors share. */
export interface OpenFile {
  readonly opening: SystemCall;
  /** Undefined outside the data directory. */
  readonly inode: Inode | undefined;
  readonly isSynchronous: boolean;
  isAppending: boolean;
  position: number;
}

interface Thread {
  readonly files: Map<number, OpenFile>;
  readonly place: { cwd: string; umask: number };
  /** `marks` announce calls that the process has yet to make. */
  readonly process: { readonly id: number; endMs: number; marks: CallMark[] };
}

export class Processes {
  readonly #threads = new Map<number, Thread>();
  readonly #start: Thread['place'];

  constructor(cwd: string) {
    const umask = Number.parseInt(/^Umask:\s+(\d+)/m.exec(procFile(process.pid, 'status'))?.[1] ?? '022', 8);
    this.#start = { cwd, umask };
  }

  threadOf({ thread: id }: SystemCall): Thread {
    if (!this.#threads.has(id)) {
      this.#threads.set(id, {
        files: new Map(),
        place: { ...this.#start },
        process: { id, endMs: Infinity, marks: [] },
      });
    }
    return this.#threads.get(id)!;
  }

  fileOf(call: SystemCall, descriptor: string | undefined): OpenFile | undefined {
    return this.threadOf(call).files.get(numberOf(descriptor));
  }

  /** Whether any process that has not ended has a descriptor of the file. */
  isOpen(file: OpenFile): boolean {
    return [...this.#threads.values()].some(
      ({ files, process }) => process.endMs === Infinity && [...files.values()].includes(file),
    );
  }

  /** Follows a successful call that changes no file. */
  apply(call: SystemCall): void {
    const { name, args, result } = call;
    const { files, place, process } = this.threadOf(call);
    const file = this.fileOf(call, args[0]);
    if (/clone|fork/.test(name)) this.#clone(call);
    else if (name === 'close') {
      files.delete(numberOf(args[0]));
      process.marks = process.marks.filter(({ operand }) => operand !== numberOf(args[0]));
    } else if (name === 'chdir') place.cwd = resolve(place.cwd, bytesOf(args).toString());
    else if (name === 'fchdir') place.cwd = pathOf(args[0]);
    else if (name === 'umask') place.umask = Number.parseInt(args[0]!, 8);
    else if (name.startsWith('dup') || args[1]?.startsWith('F_DUPFD')) {
      if (file === undefined) files.delete(result);
      else files.set(result, file);
    } else if (file === undefined) return;
    else if (name === 'lseek') file.position = result;
    else if (name.startsWith('read')) file.position += result;
    else if (args[1] === 'F_SETFL') file.isAppending = args[2]!.includes('O_APPEND');
  }

  /** Notes a mark of call-marks.ts, or gives a call the stack of the mark that announced it. */
  matchMark(call: SystemCall): void {
    const { name, args } = call;
    const { marks } = this.threadOf(call).process;
    if (name.includes('access')) {
      const mark = parseCallMark(`${bytesOf(args)}`);
      if (mark) marks.push(mark);
      return;
    }
    const isOperand = (operand: string | number): boolean =>
      typeof operand === 'number' ? operand === numberOf(args[0]) : args.some((arg) => `${bytesOf([arg])}` === operand);
    const index = marks.findIndex(({ kind, operand }) => name.includes(kind) && isOperand(operand));
    const own = index < 0 ? [] : marks.splice(index, 1)[0]!.stack;
    // Functions such as fs.writeFile make their later calls from within Node.js. The line that opened the file made those too.
    call.stack = own.length > 0 ? own : (this.fileOf(call, args[0])?.opening.stack ?? []);
  }

  #clone(call: SystemCall): void {
    const { files, place, process } = this.threadOf(call);
    const flags = call.args.join();
    this.#threads.set(call.result, {
      files: flags.includes('CLONE_FILES') ? files : new Map(files),
      place: flags.includes('CLONE_FS') ? place : { ...place },
      process: flags.includes('CLONE_THREAD') ? process : { id: call.result, endMs: Infinity, marks: [] },
    });
  }
}
