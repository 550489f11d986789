/** Set-up that the benchmark's tests share. */
import { readdirSync, readFileSync } from 'node:fs';
import { onTestFinished } from 'vitest';
import { loadEvents, makeTemplates, RecordSource } from '../../bench/payload/record-source.js';
import { Cleanup } from '../../harness/cleanup.js';

export const TEMPLATES = makeTemplates(loadEvents(), 100);
export const SOURCE = new RecordSource(TEMPLATES, '0badcafe');

export function recordOf(producer: number, sequence: number, source = SOURCE): Buffer {
  const bytes = Buffer.alloc(100);
  source.fill(bytes, producer, sequence);
  return bytes;
}

/** A folder, and a cleanup that finishes when the test ends. */
export function workspace() {
  const cleanup = new Cleanup();
  onTestFinished(() => cleanup.finish());
  return { cleanup, folder: cleanup.folder() };
}

/** A process's file in /proc; empty if the process is gone. */
export function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/** False for a process that has exited, including a zombie. */
export const isRunning = (pid: number): boolean => /\) [^Z] /.test(procFile(pid, 'stat'));

/** The other processes whose command line contains `text`. */
export function processesWith(text: string): number[] {
  const pids = readdirSync('/proc').map(Number);
  return pids.filter((pid) => pid !== process.pid && procFile(pid, 'cmdline').includes(text));
}
