/** Finds the functions of a compiled program that write or sync a file, from its disassembly, and tells which of them a run has reached. */
import { execFile } from 'node:child_process';
import { basename } from 'node:path';
import { addressesOf, isPlumbing, parseFrame, readElf } from './source-lines.js';
import type { SystemCall } from './system-calls.js';

/** The functions of an interpreter say nothing about the program that it runs. */
const INTERPRETER = /^(python|pypy|node|bun|deno|ruby|perl|php|lua|java|(ba|da|z)?sh$)/;
const BINARY_BYTES_MAX = 64 * 2 ** 20;
const DISASSEMBLY = { timeout: 30_000, maxBuffer: 400 * 2 ** 20, encoding: 'latin1' } as const;
/** The ways to write or sync a file in C, Rust and Go. */
const PRIMITIVE = new RegExp(
  [
    /^(p?writev?(64)?|pwritev2|fsync|fdatasync|msync)(@|$)/,
    /^<?&?std::(fs::File|os::unix::fs::).*::(sync_all|sync_data|write|write_at|write_all_at|write_vectored)$/,
    /^(os\.\(\*File\)\.(Write|WriteAt|WriteString|Sync)|os\.WriteFile|syscall\.(Fsync|Fdatasync|Pwrite))$/,
  ]
    .map(({ source }) => source)
    .join('|'),
);
/** The start of a function, a call, or a use of a slot that holds a function's address. A jump leaves no frame, and is ignored. */
const LINE = /^([\da-f]+) <(.*)>:$|\t(?:(?:callq?|bl)\s+|(?:call|mov).*# )([\da-f]+) <(.*)>$/gm;

export interface WritingFunction {
  readonly name: string;
  readonly start: number;
  readonly end: number;
}

function objdump(...args: string[]): Promise<string> {
  return new Promise((resolve) => execFile('objdump', args, DISASSEMBLY, (error, text) => resolve(error ? '' : text)));
}

/** @returns none unless the file is a program with symbols, and objdump can read it */
export async function writingFunctionsOf(binary: string): Promise<WritingFunction[]> {
  const elf = INTERPRETER.test(basename(binary)) ? undefined : readElf(binary);
  if (elf === undefined || elf.length > BINARY_BYTES_MAX || !elf.includes('.symtab')) return [];
  const relocations = (await objdump('-R', binary)).matchAll(/^([\da-f]+) \w+_RELATIVE +\*ABS\*\+0x([\da-f]+)/gm);
  const slots = new Map([...relocations].map(([, slot, address]) => [Number(`0x${slot}`), Number(`0x${address}`)]));
  const functions: { name: string; start: number; callees: [address: number, name: string][] }[] = [];
  for (const [, start, name, address, callee] of (await objdump('-dC', '--no-show-raw-insn', binary)).matchAll(LINE)) {
    if (start !== undefined) functions.push({ name: name!, start: Number(`0x${start}`), callees: [] });
    else functions.at(-1)?.callees.push([Number(`0x${address}`), callee!]);
  }
  const names = new Map(functions.map(({ start, name }) => [start, name]));
  return functions.flatMap(({ name, start, callees }, i) => {
    const writes = callees.some(([address, callee]) => PRIMITIVE.test(names.get(slots.get(address) ?? -1) ?? callee));
    // The functions of a static C library begin with an underscore.
    const isOwn = !isPlumbing(name) && !/^[_.]|@/.test(name);
    return writes && isOwn ? { name, start, end: functions[i + 1]?.start ?? Infinity } : [];
  });
}

/** The names of the functions that are in no stack of these calls; none if the calls have no stacks in the binary. */
export function unreached(
  binary: string,
  functions: readonly WritingFunction[],
  calls: readonly SystemCall[],
): string[] {
  const texts = new Set(calls.flatMap(({ stack }) => stack));
  const frames = [...texts].flatMap((text) => parseFrame(text) ?? []).filter((frame) => frame.binary === binary);
  const elf = readElf(binary);
  const addresses = elf ? addressesOf(elf, frames) : [];
  if (addresses.length === 0) return [];
  // A generic function has a copy for each type.
  const reached = functions.filter(({ start, end }) => addresses.some((address) => start <= address && address < end));
  return [...new Set(functions.map(({ name }) => name))].filter((name) => !reached.some((one) => one.name === name));
}
