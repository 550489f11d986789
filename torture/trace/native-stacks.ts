/**
 * Finds the stacks of a few calls of a compiled program. `strace -k` takes milliseconds for each call, which is too slow for a recording.
 * So after a failure the program runs once more, with only those kinds of call traced, and the two runs are matched up.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { FRAMES_MAX } from '../../harness/target/call-marks.js';
import { bytesOf, pathOf, type SystemCall } from './system-calls.js';

/** The frames between a program and the kernel: those of the C library, libuv, and the runtimes of Go and Rust. */
const PLUMBING = /\/lib(c|pthread)[.-][^/]*\(|\((uv_|syscall\.|runtime[./]|internal\/|os\.|<?std::)/;
const PT_LOAD = 1;
/** addr2line reads all debug information of a binary first, which can be hundreds of megabytes. */
const LOOKUP_MS_MAX = 20_000;

/** What strace prints as `/bin/db(commit+0x1f) [0x11a9]`. */
interface Frame {
  readonly binary: string;
  readonly symbol: string;
  readonly offset: number;
}

/** Equal for a call and its counterpart in another run. */
function signatureOf({ name, args }: SystemCall): string {
  const isWrite = name.includes('write');
  const paths = isWrite ? [pathOf(args[0])] : args.map((arg) => pathOf(arg) || `${bytesOf([arg])}`);
  return [name, paths.join().replace(/\d+/g, 'N')].join();
}

/** The stack of a call of the first run. If the second run differs, only the frames on which all candidates agree. */
function stackOf(call: SystemCall, first: readonly SystemCall[], second: readonly SystemCall[]): Frame[] {
  const signature = signatureOf(call);
  const isAlike = (other: SystemCall): boolean => other.name === call.name && signatureOf(other) === signature;
  const [before, again] = [first.filter(isAlike), second.filter(isAlike)];
  if (!before.includes(call)) return [];
  const ofSameResult = again.filter(({ result }) => result === call.result);
  const similar = ofSameResult.length > 0 ? ofSameResult : again;
  const candidates = before.length === again.length ? [again[before.indexOf(call)]!] : similar;
  const stack = candidates[0]?.stack ?? [];
  const differs = stack.findIndex((frame, i) => candidates.some((other) => other.stack[i] !== frame));
  const frames = stack.slice(0, differs < 0 ? undefined : differs).filter((frame) => !PLUMBING.test(frame));
  return frames.slice(0, FRAMES_MAX).flatMap((frame) => {
    const [, binary, symbol = '', offset] = /^(\/.*?)\((.*)\) \[(0x[\da-f]+)\]$/.exec(frame) ?? [];
    return binary === undefined ? [] : { binary, symbol, offset: Number(offset) };
  });
}

/** Gives calls of the first run their stacks. A frame reads `commit (db.c:12)`, or without debug information `commit+0x1f (db)`. */
export function addNativeStacks(
  calls: readonly SystemCall[],
  first: readonly SystemCall[],
  second: readonly SystemCall[],
): void {
  const stacks = calls.map((call) => stackOf(call, first, second));
  const texts = new Map<Frame, string>();
  for (const binary of new Set(stacks.flat().map((frame) => frame.binary))) {
    const frames = stacks.flat().filter((frame) => frame.binary === binary);
    // A frame has the address to return to, which may belong to the next line.
    const input = addressesOf(
      binary,
      frames.map(({ offset }) => offset - 1),
    )
      .map((address) => `${address.toString(16)}\n`)
      .join('');
    const { stdout } = spawnSync('addr2line', ['-Cfe', binary], { input, encoding: 'utf8', timeout: LOOKUP_MS_MAX });
    const answers = stdout?.split('\n') ?? [];
    for (const frame of frames) {
      const [name, place = ''] = answers.splice(0, 2);
      const line = /^[^?].*:[1-9]\d*/.exec(place)?.[0];
      if (line) texts.set(frame, `${name} (${line})`);
      else if (frame.symbol) texts.set(frame, `${frame.symbol} (${basename(binary)})`);
    }
  }
  for (const [i, call] of calls.entries()) call.stack = stacks[i]!.flatMap((frame) => texts.get(frame) ?? []);
}

/** The addresses at which a 64-bit ELF file loads the bytes at these offsets (elf(5)); none for any other file, or one that is gone. */
function addressesOf(binary: string, offsets: readonly number[]): number[] {
  try {
    const elf = readFileSync(binary);
    const word = (at: number): number => Number(elf.readBigUInt64LE(at));
    const headers = Array.from({ length: elf.readUInt16LE(56) }, (_, i) => word(32) + i * elf.readUInt16LE(54));
    const segments = headers
      .filter((at) => elf.readUInt32LE(at) === PT_LOAD)
      .map((at) => ({ start: word(at + 8), address: word(at + 16) }));
    return offsets.map((offset) => {
      const { start, address } = segments.findLast((segment) => segment.start <= offset)!;
      return address + offset - start;
    });
  } catch {
    return [];
  }
}
