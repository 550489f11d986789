/** State machines on an embedded log: reading commands back, and how long a large snapshot blocks the event loop. */
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { HEAP_GROWING_PERCENT } from '../../../src/cli/node-command.js';
import { runMachine } from '../../../src/machine/embedded-machine.js';
import type { Entry, PartedStateMachine } from '../../../src/machine/state-machine.js';
import { openStore } from '../../../src/store/store.js';
import type { Scenario, Variant } from './scenario.js';

const COMMANDS = 30_000;
const ENTRIES = 1_000_000;
const PART_ENTRIES = 1000;
const PAUSE_LIMIT_MS = 20;

export function machineScenarios(): Scenario[] {
  return [machineReads(), machineSnapshots()];
}

function machineReads(): Scenario {
  return {
    name: 'machine-read',
    title: 'CPU time to submit 100-byte commands, and to read them back in order',
    unit: 'µs/command',
    higherIsBetter: false,
    checks: ['read', 'readMany'].map((value) => ({
      says: `${value} ÷ submit`,
      value,
      references: ['submit'],
      atMost: 2,
    })),
    async open(folder) {
      const store = await openStore(join(folder, 'data'), { create: true });
      const running = runMachine(await store.openLog('commands', 0), {
        apply: (_: Buffer, { offset }: Entry) => offset,
        snapshot: () => null,
        restore: () => {},
        releaseTo: () => 0,
      });
      const command = Buffer.alloc(100);
      const submit = (): Promise<number[]> =>
        Promise.all(Array.from({ length: COMMANDS }, () => running.submit(command)));
      const offsets = await submit();
      const read = async (): Promise<void> => {
        for (const offset of offsets) await running.read(offset);
      };
      const variants = [
        cpuPerCommand('submit', submit),
        cpuPerCommand('read', read),
        cpuPerCommand('readMany', () => running.readMany(offsets)),
      ];
      return { variants, close: () => store.close() };
    },
  };
}

function cpuPerCommand(name: string, work: () => Promise<unknown>): Variant {
  return {
    name,
    async measure(seconds) {
      const [end, before] = [performance.now() + 1000 * seconds, process.cpuUsage()];
      let commands = 0;
      do {
        await work();
        commands += COMMANDS;
      } while (performance.now() < end);
      const { user, system } = process.cpuUsage(before);
      return (user + system) / commands;
    },
  };
}

type Row = [key: string, value: { readonly offset: number; readonly attempts: number }];

class Table implements PartedStateMachine<null, void, Row[]> {
  readonly rows = new Map<Row[0], Row[1]>();

  apply(): void {}

  *snapshotParts(): Iterable<Row[]> {
    let part: Row[] = [];
    for (const row of this.rows) {
      if (part.push(row) < PART_ENTRIES) continue;
      yield part;
      part = [];
    }
    yield part;
  }

  async restoreParts(parts: AsyncIterable<Row[]>): Promise<void> {
    this.rows.clear();
    for await (const part of parts) for (const [key, value] of part) this.rows.set(key, value);
  }
}

function machineSnapshots(): Scenario {
  return {
    name: 'machine-snapshot',
    title: 'the longest event-loop turn during a snapshot of a million entries',
    unit: 'ms',
    higherIsBetter: false,
    checks: [{ says: `in parts ÷ ${PAUSE_LIMIT_MS} ms`, value: 'in parts', references: ['limit'], atMost: 1 }],
    async open(folder) {
      // As in `varve node`. With V8's default, a heap of this size is collected twice a second, which hides the snapshot's own turns.
      setFlagsFromString(`--heap-growing-percent=${HEAP_GROWING_PERCENT}`);
      const store = await openStore(join(folder, 'data'), { create: true });
      const table = new Table();
      for (let i = 0; i < ENTRIES; i++) table.rows.set(`job-${i}`, { offset: i, attempts: 0 });
      const parted = runMachine(await store.openLog('parts', 0), table);
      const whole = runMachine(await store.openLog('whole', 0), {
        apply: () => {},
        snapshot: () => [...table.rows],
        restore: () => {},
      });
      await Promise.all([parted.whenLeading(), whole.whenLeading()]);
      const variants: Variant[] = [
        { name: 'in parts', measure: () => longestTurn(() => parted.snapshot()) },
        { name: 'at once', measure: () => longestTurn(() => whole.snapshot()) },
        { name: 'limit', measure: async () => PAUSE_LIMIT_MS },
      ];
      return { variants, close: () => store.close().then(() => setFlagsFromString('--heap-growing-percent=0')) };
    },
  };
}

/** @returns milliseconds */
async function longestTurn(work: () => Promise<void>): Promise<number> {
  // The garbage of the variant before is not this one's.
  globalThis.gc?.();
  let longest = 0;
  let last = performance.now();
  const look = (): void => {
    const now = performance.now();
    longest = Math.max(longest, now - last);
    last = now;
    next = setImmediate(look);
  };
  let next = setImmediate(look);
  await work().finally(() => clearImmediate(next));
  return longest;
}
