/**
 * Records the stages of the pinned logs, each with its own release: `node test/compatibility/replay/record.mjs [first release]`. By default
 * it records only that of the last release. A stage continues the one before, so all later ones are recorded with it. Run it to cover more,
 * never to make a failing test pass.
 */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { buildRelease, FIXTURES, RELEASE } from '../release.mjs';
import { BROKER_SCRIPTS } from './broker-scripts.mjs';
import { controllerScript } from './controller-script.mjs';
import { MACHINES, machineFactory, pack, Replica, readStage, STAGES, snapshotOf, unpack } from './machine-log.mjs';
import { shardScript } from './shard-script.mjs';
import { tableScript } from './table-script.mjs';

const SCRIPTS = { controller: controllerScript, shard: shardScript, table: tableScript, ...BROKER_SCRIPTS };

/** What a script writes its stage through. `level` is the feature level of the release. */
class Recorder {
  records = [];
  #replica;

  constructor(replica, level) {
    this.#replica = replica;
    this.level = level;
  }

  get machine() {
    return this.#replica.machine;
  }

  get version() {
    return this.#replica.version;
  }

  /** @returns the release's answer */
  submit(command, { session, body } = {}) {
    const record = { kind: 'command', command: pack(command), ...(session && { session }), ...(body && { body }) };
    const answer = this.#replica.apply(record);
    this.records.push({ ...record, answer });
    return unpack(answer);
  }

  wait(ms) {
    this.#add({ kind: 'time', ms });
  }

  endSession(session) {
    this.#add({ kind: 'end', session });
  }

  /** Raises the version to the release's latest. */
  upgrade() {
    this.#add({ kind: 'version', version: this.machine.version ?? 1 });
  }

  /** Keeps the release's state at this place. */
  pin(name) {
    this.records.push({ kind: 'state', name, snapshot: snapshotOf(this.machine) });
  }

  #add(record) {
    this.#replica.apply(record);
    this.records.push(record);
  }
}

const [first = RELEASE] = process.argv.slice(2);
const from = STAGES.findIndex(({ release }) => release === first);
assert(from >= 0, `unknown release "${first}": add it to STAGES`);
for (const { level, release } of STAGES.slice(from)) {
  const root = buildRelease(release);
  for (const [name, { since }] of Object.entries(MACHINES)) {
    if (level < since) continue;
    const replica = new Replica(machineFactory(root, name)());
    const earlier = STAGES.filter((stage) => stage.level < level).flatMap((stage) => readStage(stage.release, name));
    for (const record of earlier) if (record.kind !== 'state') replica.apply(record);
    const recorder = new Recorder(replica, level);
    SCRIPTS[name](recorder);
    recorder.pin('the end of the stage');
    mkdirSync(join(FIXTURES, release), { recursive: true });
    writeFileSync(join(FIXTURES, release, `replay-${name}.msgpack.gz`), gzipSync(pack(recorder.records), { level: 9 }));
  }
  console.log(`recorded ${release}`);
}
