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

/** Equal for a call and its counterpart in another run. */
function signatureOf({ name, args }: SystemCall): string {
  const isWrite = name.includes('write');
  const paths = isWrite ? [pathOf(args[0])] : args.map((arg) => pathOf(arg) || `${bytesOf([arg])}`);
  return [name, paths.join().replace(/\d+/g, 'N')].join();
}

/** The stack of a call of the first run. If the second run differs, only the frames on which all candidates agree. */
export function nativeStackOf(call: SystemCall, first: readonly SystemCall[], second: readonly SystemCall[]): string[] {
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
  return frames.slice(0, FRAMES_MAX).flatMap(describeFrame);
}

/** Turns `/bin/db(commit+0x1f) [0x11a9]` into `commit (db.c:12)`, or without debug information into `commit+0x1f (db)`. */
function describeFrame(frame: string): string[] {
  const [, binary, symbol, offset] = /^(\/.*?)\((.*)\) \[(0x[\da-f]+)\]$/.exec(frame) ?? [];
  if (binary === undefined) return [];
  // A frame has the address to return to, which may belong to the next line.
  const address = addressOf(binary, Number(offset) - 1);
  const lookup =
    address === undefined
      ? undefined
      : spawnSync('addr2line', ['-Cfe', binary, address.toString(16)], { encoding: 'utf8' });
  const [, name, line] = /^(.+)\n([^?].*:[1-9]\d*)/.exec(lookup?.stdout ?? '') ?? [];
  if (line) return [`${name} (${line})`];
  return symbol ? [`${symbol} (${basename(binary)})`] : [];
}

/** The address at which a 64-bit ELF file loads the byte at an offset (elf(5)); undefined for any other file, or one that is gone. */
function addressOf(binary: string, offset: number): number | undefined {
  try {
    const elf = readFileSync(binary);
    const word = (at: number): number => Number(elf.readBigUInt64LE(at));
    const headers = Array.from({ length: elf.readUInt16LE(56) }, (_, i) => word(32) + i * elf.readUInt16LE(54));
    const segment = headers
      .map((at) => ({ type: elf.readUInt32LE(at), start: word(at + 8), address: word(at + 16) }))
      .findLast(({ type, start }) => type === PT_LOAD && start <= offset);
    return segment && segment.address + offset - segment.start;
  } catch {
    return undefined;
  }
}
