/** Turns the frames that `strace -k` prints into addresses of their binaries, and those into functions and lines of the source. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';

const ET_EXEC = 2;
const PT_LOAD = 1;
/** addr2line reads all debug information of a binary first, which can be hundreds of megabytes. */
const LOOKUP_MS_MAX = 20_000;

/** What strace prints as `/bin/db(commit+0x1f) [0x11a9]`. */
export interface Frame {
  readonly binary: string;
  readonly symbol: string;
  /** Its meaning depends on the library with which strace unwinds: see `addressesOf`. */
  readonly offset: number;
}

export function parseFrame(text: string): Frame | undefined {
  const [, binary, symbol = '', offset] = /^(\/.*?)\((.*)\) \[(0x[\da-f]+)\]$/.exec(text) ?? [];
  return binary === undefined ? undefined : { binary, symbol, offset: Number(offset) };
}

/** Whether a function belongs to the layers between a program and the kernel: the C library, libuv, and the runtimes of Go and Rust. */
export const isPlumbing = (name: string): boolean =>
  /^(uv_|syscall\.|runtime[./]|internal\/|os[./]|(<&?)?(std|core|alloc)::|_ZN(3std|4core|5alloc))/.test(name);

/** @returns undefined for a file that is gone, or is not 64-bit ELF */
export function readElf(binary: string): Buffer | undefined {
  try {
    const elf = readFileSync(binary);
    return elf.toString('latin1', 0, 6) === '\x7fELF\x02\x01' ? elf : undefined;
  } catch {
    return undefined;
  }
}

/**
 * The address of each frame's call instruction (elf(5)); none if strace does not say how it unwinds. With libunwind, strace prints the
 * file offset of the address to return to. With libdw, it prints an address within the call, counted from the first segment unless the
 * program is linked to fixed addresses.
 */
export function addressesOf(elf: Buffer, frames: readonly Frame[]): number[] {
  const unwinder = /stack-trace=(\w+)/.exec(spawnSync('strace', ['-V'], { encoding: 'utf8' }).stdout ?? '')?.[1];
  const word = (at: number): number => Number(elf.readBigUInt64LE(at));
  const headers = Array.from({ length: elf.readUInt16LE(56) }, (_, i) => word(32) + i * elf.readUInt16LE(54));
  const segments = headers
    .filter((at) => elf.readUInt32LE(at) === PT_LOAD)
    .map((at) => ({ start: word(at + 8), address: word(at + 16) }));
  if (unwinder === 'libdw') {
    const base = elf.readUInt16LE(16) === ET_EXEC ? 0 : segments[0]!.address - segments[0]!.start;
    return frames.map(({ offset }) => base + offset);
  }
  if (unwinder !== 'libunwind') return [];
  return frames.map(({ offset }) => {
    const { start, address } = segments.findLast((segment) => segment.start < offset) ?? segments[0]!;
    return address + offset - 1 - start;
  });
}

type Place = readonly [name: string, line: string];

/** For each address, the functions that were inlined there and then the one that contains it. */
function lookUp(binary: string, elf: Buffer, addresses: readonly number[]): Place[][] {
  const input = addresses.map((address) => `0x${address.toString(16)}\n`).join('');
  // Without this, Go may download the toolchain that a go.mod asks for.
  const env = { ...process.env, GOTOOLCHAIN: 'local' };
  const run = (program: string, ...args: string[]): string =>
    spawnSync(program, [...args, binary], { input, env, encoding: 'utf8', timeout: LOOKUP_MS_MAX }).stdout ?? '';
  const placesIn = (text: string): Place[] =>
    [...text.matchAll(/(.*)\n(.*)\n/g)].map(([, name, line]) => [name!, line!]);
  // The addr2line of binutils cannot read the line tables of recent versions of Go.
  const ofGo = elf.includes('.gopclntab') ? placesIn(run('go', 'tool', 'addr2line')) : [];
  if (ofGo.length === addresses.length) return ofGo.map((place) => [place]);
  return run('addr2line', '-Cfaie')
    .split(/^0x[\da-f]+\n/m)
    .slice(1)
    .map(placesIn);
}

/** For each frame its lines without plumbing, such as `commit (db.c:12)`, or without debug information `commit+0x1f (db)`. */
export function describeFrames(all: readonly Frame[]): Map<Frame, string[]> {
  const texts = new Map<Frame, string[]>();
  for (const binary of new Set(all.map((frame) => frame.binary))) {
    const frames = all.filter((frame) => frame.binary === binary);
    const elf = readElf(binary);
    const answers = elf ? lookUp(binary, elf, addressesOf(elf, frames)) : [];
    for (const [i, frame] of frames.entries()) {
      const places = (answers[i] ?? []).flatMap(([name, place]): Place[] => {
        const line = /^[^?].*:[1-9]\d*/.exec(place)?.[0];
        return line ? [[name, line]] : [];
      });
      const own = places.filter(([name, line]) => !isPlumbing(name) && !line.startsWith('/rustc/'));
      const isBare = places.length === 0 && frame.symbol !== '' && !isPlumbing(frame.symbol);
      texts.set(
        frame,
        isBare ? [`${frame.symbol} (${basename(binary)})`] : own.map(([name, line]) => `${name} (${line})`),
      );
    }
  }
  return texts;
}
