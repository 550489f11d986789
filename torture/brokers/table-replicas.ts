/** Checks what a table's calls show only by luck: that its replicas have the same state, and that the log keeps what that refers to. */
import { crc32c } from '../../src/disk/addon.js';
import type { RunningMachine } from '../../src/machine/running-machine.js';
import { pack, unpack } from '../../src/machine/values.js';
import { keyOf } from '../../src/table-state/key-map.js';
import { type Location, placesOf, type Range } from '../../src/table-state/table-calls.js';
import type { TableMachine } from '../../src/table-leader/table-machine.js';
import { type Outcome, TableState } from '../../src/table-state/table-state.js';
import { ValueSpace } from '../../src/table-state/value-space.js';
import { check } from './model-client.js';

const ALL: Range = [Buffer.alloc(0), null, false, Infinity];

export class TableReplicas {
  /** The first node that was seen at each offset, and its state's checksum. */
  readonly #states = new Map<number, { readonly node: number; readonly crc: number }>();

  /** @param running must not be in the middle of a restore or a command @throws RunError */
  check(node: number, running: RunningMachine<TableMachine>, logStart: number): void {
    const { machine, next } = running;
    const crc = checksumOf(machine);
    const first = this.#states.get(next) ?? { node, crc };
    this.#states.set(next, first);
    check(crc === first.crc, `at offset ${next}, the table on node ${node} differs from that on node ${first.node}`);
    const sessions = running.sessions.rows.map(({ id }) => id);
    for (const [, session] of machine.staged.parts())
      check(sessions.includes(session), `the ended session ${session} has a staged batch`);
    if (!running.isLeading) return;
    const checkKept = (what: string, offset = Infinity): void =>
      check(
        offset >= logStart,
        `${what} refers to offset ${offset}, but the log of node ${node} starts at ${logStart}`,
      );
    const checkValue = (what: string, value: Location | null): void => {
      for (const [offset] of placesOf(value)) checkKept(what, offset);
    };
    checkKept('the history', machine.history.firstOffset);
    const live = new ValueSpace();
    for (const [key, value] of liveValuesOf(machine)) {
      checkValue(`${key}`, value);
      live.add(keyOf(key), value);
    }
    const { liveBytes } = machine.space;
    check(liveBytes === live.liveBytes, `the table counts ${liveBytes} live bytes, but has ${live.liveBytes}`);
    for (const view of machine.pins.views)
      for (const [key, { value }] of view.range(ALL)) checkValue(`the pinned ${key}`, value);
    for (const answer of running.sessions.rows.flatMap(({ answers }) => answers.slice(-1))) {
      const items = (unpack(answer) as [Outcome[]])[0].flatMap((outcome) =>
        typeof outcome === 'string' ? [] : outcome[2],
      );
      for (const [, value] of items) checkValue("a session's last answer", value);
    }
  }
}

function* liveValuesOf({ index, staged }: TableState): Generator<[key: Buffer, Location]> {
  for (const [key, { value }] of index.range(ALL)) yield [key, value];
  for (const [, , , writes] of staged.parts())
    for (const [key, value] of writes) if (value !== null) yield [key, value];
}

/** Checks that a snapshot holds the whole state. A replica's next command may hide what its restore has left out. @throws RunError */
export async function checkRestore(state: TableState): Promise<void> {
  const crc = checksumOf(state);
  const copy = new TableState();
  await copy.restoreParts(decoded(Array.from(state.snapshotParts(), (part) => pack(part))));
  check(checksumOf(copy) === crc, 'a table differs from the copy that was restored from its snapshot');
}

async function* decoded(parts: readonly Buffer[]): AsyncGenerator<never> {
  for (const part of parts) yield unpack(part) as never;
}

/** A table's state in a form that all replicas share. Its snapshot has the keys in pages, which each replica cuts in its own places. */
export function contentsOf(state: TableState): unknown[] {
  const parts = Array.from(state.snapshotParts(), (part) => unpack(pack(part)) as [kind: string]);
  const rows = Array.from(state.index.range(ALL), ([key, { value, revision, expiresAt }]) => [
    keyOf(key),
    value,
    revision,
    expiresAt,
  ]);
  return [parts.filter(([kind]) => kind !== 'pages'), rows];
}

function checksumOf(state: TableState): number {
  const bytes = pack([state.stateBytes, state.wakeAt(), contentsOf(state)]);
  return crc32c(bytes, 0, bytes.length);
}
