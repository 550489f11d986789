/**
 * The pinned logs of the built-in state machines. Each machine has one log without snapshots, which passes through all releases: a release
 * replays what the earlier ones have written, and appends a stage of its own. Beside the entries, a stage holds what that release answered,
 * and its state at some places.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { FIXTURES, loadPackage, ROOT } from '../release.mjs';

export const { pack, unpack } = loadPackage(ROOT, './dist/src/machine/values.js');

/** The releases by feature level, the oldest first. */
export const STAGES = [
  { level: 3, release: '606fd5a' },
  { level: 4, release: '6c923a3' },
  { level: 5, release: 'adf4a5a2' },
  { level: 6, release: 'bd50aefe' },
  { level: 7, release: 'cf3264a6' },
  { level: 8, release: 'ff6b3ee6' },
  { level: 9, release: 'bd36b829' },
  { level: 10, release: 'fcf866be' },
  { level: 11, release: 'af88ea51' },
  { level: 12, release: '0377c0e6' },
];

const NO_EFFECTS = { writeMarkers() {}, completed() {}, resigned() {} };

/** Each machine's module, by the end of its path since some have moved, and the level of the first release that has it. */
export const MACHINES = {
  controller: { since: 3, file: 'controller/controller-state.js', create: (m) => new m.ControllerState() },
  shard: { since: 4, file: 'shard/shard-machine.js', create: (m) => new m.ShardMachine(0, 2 ** 30) },
  topology: { since: 4, file: 'topology/topology-machine.js', create: (m) => new m.TopologyMachine() },
  table: { since: 8, file: '/table-state.js', create: (m) => new m.TableState() },
  mqtt: { since: 5, file: 'mqtt/machine.js', create: (m) => new m.MqttMachine() },
  'kafka-groups': { since: 4, file: 'groups/machine/group-machine.js', create: (m) => new m.GroupMachine() },
  'kafka-transactions': {
    since: 4,
    file: '/transaction-machine.js',
    create: (m) => new m.TransactionMachine(NO_EFFECTS),
  },
  'rocketmq-groups': { since: 4, file: 'storage/group-machine.js', create: (m) => new m.GroupMachine() },
};

/** @param root a built checkout @returns a function that creates an empty machine */
export function machineFactory(root, name) {
  const { file, create } = MACHINES[name];
  const path = readdirSync(join(root, 'src'), { recursive: true }).find((each) =>
    each.endsWith(file.replace(/js$/, 'ts')),
  );
  const module = loadPackage(root, `./dist/src/${path.replace(/ts$/, 'js')}`);
  return () => create(module);
}

/** @returns the records that a release has added to a machine's log */
export function readStage(release, name) {
  const file = join(FIXTURES, release, `replay-${name}.msgpack.gz`);
  return MACHINES[name].since <= STAGES.find((stage) => stage.release === release).level
    ? unpack(gunzipSync(readFileSync(file)))
    : [];
}

/** Gives a machine the entries of a log, as `MachineState` does. */
export class Replica {
  offset = 0;
  time = 1_700_000_000_000;
  version = 1;

  constructor(machine) {
    this.machine = machine;
  }

  /** @returns the encoded answer to a command */
  apply({ kind, ms = 0, version = this.version, session = 1, command, body }) {
    const { machine } = this;
    this.time += ms;
    const entry = { offset: ++this.offset, time: this.time, version: this.version, effect() {} };
    while ((machine.wakeAt?.() ?? Infinity) <= this.time) machine.wake(entry);
    this.version = version;
    if (kind === 'end') machine.sessionEnded({ id: session, node: session }, entry);
    if (kind !== 'command') return undefined;
    const answer = machine.apply(unpack(command), { ...entry, body, session: { id: session, node: session } });
    const encoded = pack(answer instanceof Error ? { code: answer.code } : answer);
    while (machine.isApplying) machine.applySlice();
    return encoded;
  }
}

/** @returns the machine's snapshot, as `whole` or in `parts` */
export function snapshotOf(machine) {
  if (machine.snapshotParts === undefined) return { whole: pack(machine.snapshot()) };
  return { parts: Array.from(machine.snapshotParts(), (part) => pack(part)) };
}

export async function restore(machine, { whole, parts }) {
  async function* decoded() {
    for (const part of parts) yield unpack(part);
  }
  await (parts === undefined ? machine.restore(unpack(whole)) : machine.restoreParts(decoded()));
  return machine;
}
