/**
 * Three `varve node` processes. While they are down, one bit is flipped in a file of one node. That node is the only electable
 * one, because the other node that is started lacks the end of the log. It must lead only after its repair, and its segments must
 * end up identical to those of the others. For a compacted partition, whose segments differ between replicas, the last value of
 * every key must be identical.
 *
 * Runs with `npm run test:long -- corruption`, since each kind of file needs a cluster and ten seconds.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { staticTopicId } from '../../src/cluster/control/topic-id.js';
import type { NodeStatus, PartitionStatus } from '../../src/cluster/status.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { decodeBatch } from '../../src/record/decode.js';
import { batchSizeAt, isControlAt, stampBatch } from '../../src/record/record-batch.js';
import { encodeMarker } from '../../src/record/transaction-marker.js';
import { dial } from '../../src/rpc/dial.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { openStore } from '../../src/store/store.js';
import { CLIENT, freePorts, TestClient, until } from '../cluster/harness.js';
import { onRequest } from '../requirements.js';
import { temporaryDirectory } from '../temporary-directory.js';

const PROGRAM = fileURLToPath(new URL('../../dist/src/cli/main.js', import.meta.url));
const ROTTEN = 2;
const BEHIND = 3;
const OTHER = 1;
const IDS = [ROTTEN, BEHIND, OTHER];
/** The name prefix of internal logs. */
const INTERNAL = '__';
const TOPIC = 'events';
const MIB = 1024 * 1024;
const KEYS = 100;
/** Matches segment files written by compaction. */
const COMPACTED_FILE = /\/\d{20}\.1\d{12}\.log$/;

/** Which file to corrupt and where, and what the node must log before it leads. */
interface Rot {
  readonly what: string;
  /** Picks one of the data directory's files, which are given as sorted relative paths. */
  readonly pick: (files: readonly string[]) => string | undefined;
  readonly at: (size: number) => number;
  readonly says: readonly string[];
}

const middle = (size: number): number => Math.floor(size / 2);
const ending =
  (end: string) =>
  (files: readonly string[]): string | undefined =>
    files.find((file) => file.endsWith(end));

const SEGMENT: Rot = {
  what: 'a segment',
  pick: ending('.log'),
  at: () => 5000,
  says: ['damaged', 'repaired', 'leads'],
};
const KINDS: readonly Rot[] = [
  SEGMENT,
  {
    ...SEGMENT,
    what: 'the segment that is written to',
    pick: (files) => files.filter((file) => file.endsWith('.log')).at(-1),
  },
  { what: 'an offset index', pick: ending('.index'), at: middle, says: ['leads'] },
  { what: 'a time index', pick: ending('.timeindex'), at: middle, says: ['leads'] },
  { what: 'a seal', pick: ending('.seal'), at: middle, says: ['leads'] },
  { what: 'a producer snapshot', pick: ending('.snapshot'), at: middle, says: ['leads'] },
  { what: 'a transaction index', pick: ending('.txnindex'), at: middle, says: ['leads'] },
  { what: 'the epoch checkpoint', pick: ending('leader-epoch-checkpoint'), at: middle, says: ['leads'] },
  { what: 'the checkpoint', pick: (files) => files.find((file) => file === 'checkpoint'), at: middle, says: ['leads'] },
];

beforeAll(() => {
  if (process.env['ROTTEN'] && !existsSync(PROGRAM))
    throw new Error(`${PROGRAM} is missing: run "npm run build" first ("npm test" does)`);
});

class RottenCluster {
  readonly directory = temporaryDirectory();
  readonly #ports: readonly number[];
  readonly #checkpointIntervalMs: number;
  readonly #settings: string;
  readonly #running = new Map<number, ChildProcess>();
  /** What each node has logged since it was started. */
  readonly said = new Map<number, string[]>();
  #sequence = 0;

  /** @param settings topic settings, in command-line syntax */
  constructor(ports: readonly number[], checkpointIntervalMs: number, settings: string) {
    this.#settings = settings;
    this.#ports = ports;
    this.#checkpointIntervalMs = checkpointIntervalMs;
    onTestFinished(() => this.kill(...IDS));
  }

  pathOf(id: number): string {
    return join(this.directory, `d${id}`);
  }

  async start(id: number): Promise<void> {
    const peers = this.#ports.map((port, i) => `${i + 1}@127.0.0.1:${port}`).join();
    const listen = `127.0.0.1:${this.#ports[id - 1]}`;
    const args = [
      ...[
        'node',
        '--id',
        `${id}`,
        '--cluster-id',
        'rot',
        '--data',
        this.pathOf(id),
        '--listen',
        listen,
        '--peers',
        peers,
      ],
      ...[
        '--topic',
        `${TOPIC}:segmentBytes=1MiB${this.#settings}`,
        '--format-if-missing',
        '--journal-file-bytes',
        '1MiB',
      ],
      ...['--checkpoint-interval-ms', `${this.#checkpointIntervalMs}`, '--heartbeat-ms', '50', '--election-ms', '500'],
    ];
    const child = spawn(process.execPath, [PROGRAM, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    const said: string[] = [];
    this.said.set(id, said);
    this.#running.set(id, child);
    createInterface({ input: child.stderr! }).on('line', (line) => {
      if (!line.startsWith('{')) return void said.push(line);
      const { msg, role, partition } = JSON.parse(line) as { msg: string; role?: string; partition?: string };
      if (partition?.startsWith(INTERNAL)) return;
      said.push(role === 'leader' ? 'leads' : msg);
    });
    const ended = once(child, 'exit').then(() => {
      throw new Error(`node ${id} ended: ${said.at(-1)}`);
    });
    await Promise.race([once(createInterface({ input: child.stdout! }), 'line'), ended]);
    ended.catch(() => {});
  }

  async stop(signal: NodeJS.Signals, ...ids: number[]): Promise<void> {
    for (const id of ids) {
      const child = this.#running.get(id);
      this.#running.delete(id);
      if (child === undefined || child.exitCode !== null || child.signalCode !== null) continue;
      const ended = once(child, 'exit');
      child.kill(signal);
      await ended;
    }
  }

  kill(...ids: number[]): Promise<void> {
    return this.stop('SIGKILL', ...ids);
  }

  async #with<T>(id: number, run: (client: TestClient) => Promise<T>): Promise<T> {
    const handshake = CLIENT;
    const { connection } = await dial({ host: '127.0.0.1', port: this.#ports[id - 1]!, handshake });
    try {
      return await run(new TestClient(connection));
    } finally {
      connection.close();
    }
  }

  statusOf(id: number): Promise<PartitionStatus> {
    return this.#with(id, async ({ connection }) => {
      const { header } = await connection.request(FrameType.Status, []);
      return (header[0] as NodeStatus).partitions.find(({ topic }) => topic === TOPIC)!;
    });
  }

  /** Produces with a producer id, so that nodes write producer snapshots. */
  async produce(count: number): Promise<void> {
    let leader = 0;
    await until('there is a leader', async () => {
      for (const id of this.#running.keys()) {
        const { role, highWatermark, logEnd } = await this.statusOf(id);
        if (role === 'leader' && highWatermark === logEnd) leader = id;
      }
      return leader !== 0;
    });
    await this.#with(leader, async (client) => {
      for (let i = 0; i < count; i++) {
        const builder = new BatchBuilder();
        builder.append(Date.now(), `${this.#sequence % KEYS}`, `${this.#sequence}`.padEnd(10_000, '.'));
        const producer = { producerId: 1, producerEpoch: 0, baseSequence: this.#sequence++ };
        await client.produce(Buffer.from(builder.finish(producer)));
      }
    });
  }

  /** Waits until the running replicas are equal, fully committed and undamaged. */
  settled(): Promise<void> {
    return until('all replicas are equal and sound', async () => {
      const all = await Promise.all(Array.from(this.#running.keys(), (id) => this.statusOf(id)));
      const { logEnd } = all[0]!;
      return all.every((p) => p.logEnd === logEnd && p.highWatermark === logEnd && p.health === 'sound');
    });
  }

  /** Lists a node's files, except those of internal logs. */
  filesOf(id: number): string[] {
    const all = readdirSync(this.pathOf(id), { recursive: true, withFileTypes: true });
    const files = all.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
    const names = files.map((file) => file.slice(this.pathOf(id).length + 1));
    return names.filter((name) => !name.startsWith(INTERNAL)).sort();
  }

  /** All batches of the log files, in order. */
  batchesOf(id: number): Buffer {
    const logs = this.filesOf(id).filter((file) => file.endsWith('.log'));
    const batches = logs.map((file) => {
      const bytes = readFileSync(join(this.pathOf(id), file));
      let end = 0;
      while (end + 61 < bytes.length && bytes[end + 16] === 2) end += batchSizeAt(bytes, end);
      return bytes.subarray(0, end);
    });
    return Buffer.concat(batches);
  }
}

/** Appends an aborted transaction directly to every replica's log, since native clients cannot end one. */
async function abortTransaction(cluster: RottenCluster): Promise<void> {
  await cluster.kill(...IDS);
  for (const id of IDS) {
    const store = await openStore(cluster.pathOf(id));
    const topicId = staticTopicId('rot', TOPIC);
    const log = await store.openLog(TOPIC, 0, { topicId, replicated: true, segmentBytes: MIB });
    const { end, lastEpoch } = log;
    const builder = new BatchBuilder();
    builder.append(1, 'aborted', 'aborted');
    const producer = { producerId: 7, producerEpoch: 0, baseSequence: 0, transactional: true };
    const batch = Buffer.from(builder.finish(producer));
    stampBatch(batch, 0, end, lastEpoch);
    const marker = encodeMarker(7, 0, { result: 'abort', coordinatorEpoch: 0 }, end + 1, lastEpoch, 1);
    for (const bytes of [batch, marker]) log.appendReplicated(bytes, 0, bytes.length, lastEpoch);
    await log.flush();
    log.advanceHighWatermark(log.end);
    await store.close();
  }
  await Promise.all(IDS.map((id) => cluster.start(id)));
  await cluster.settled();
}

async function startCluster(checkpointIntervalMs = 200, settings = ''): Promise<RottenCluster> {
  const cluster = new RottenCluster(await freePorts(3), checkpointIntervalMs, settings);
  await Promise.all(IDS.map((id) => cluster.start(id)));
  await cluster.produce(250);
  await cluster.settled();
  return cluster;
}

/** Stops all nodes so that the node to be corrupted has records that node BEHIND lacks. */
async function preferRotten(cluster: RottenCluster, signal: NodeJS.Signals): Promise<void> {
  await cluster.stop('SIGTERM', BEHIND);
  await cluster.produce(1);
  await cluster.settled();
  await cluster.stop(signal, OTHER, ROTTEN);
}

/** Flips a bit in the file while all nodes are down, then restarts them so that only the corrupted node can be elected. */
async function rotAndLead(
  cluster: RottenCluster,
  { pick, at, says }: Pick<Rot, 'pick' | 'at' | 'says'>,
): Promise<void> {
  await preferRotten(cluster, 'SIGTERM');
  const file = join(cluster.pathOf(ROTTEN), pick(cluster.filesOf(ROTTEN))!);
  const bytes = readFileSync(file);
  bytes[at(bytes.length)]! ^= 1;
  writeFileSync(file, bytes);

  // Only known corruption keeps a node from leading. So the scrubber begins a new pass, and the node has no peer until it has found it.
  rmSync(join(cluster.pathOf(ROTTEN), 'scrubber.json'), { force: true });
  await cluster.start(ROTTEN);
  if (says.includes('damaged'))
    await until('it has found the corruption', () => cluster.said.get(ROTTEN)!.includes('damaged'));
  await cluster.start(BEHIND);
  await until('it leads', () => cluster.said.get(ROTTEN)!.includes('leads'));
  expect(cluster.said.get(ROTTEN)!.filter((event) => ['damaged', 'repaired', 'leads'].includes(event))).toEqual(says);
  await cluster.start(OTHER);
  await cluster.produce(5);
  await cluster.settled();
}

test.each(KINDS)(
  'a bit of $what flips: the node leads only after its repair, and has the same bytes as the others',
  { ...onRequest('ROTTEN'), timeout: 120_000 },
  async ({ pick, at, says }) => {
    const cluster = await startCluster();
    await abortTransaction(cluster);
    await rotAndLead(cluster, { pick, at, says });
    // Kill the nodes: a clean stop would transfer leadership, and the next leader would append a batch that the others miss.
    await cluster.kill(...IDS);
    const [expected, ...others] = IDS.map((id) => cluster.batchesOf(id));
    for (const other of others) expect(other.equals(expected!)).toBe(true);
  },
);

test(
  'a bit of a compacted segment flips: the node leads only after its repair, and all nodes serve the same state',
  onRequest('ROTTEN'),
  async () => {
    const cluster = await startCluster(200, ',cleanup=compact,minCleanableDirtyRatio=0.1');
    const isCompacted = (id: number): boolean => cluster.filesOf(id).some((file) => COMPACTED_FILE.test(file));
    await until('every replica was compacted', () => IDS.every(isCompacted));
    const pick = (files: readonly string[]): string | undefined => files.find((file) => COMPACTED_FILE.test(file));
    await rotAndLead(cluster, { ...SEGMENT, pick, at: middle });
    await cluster.kill(...IDS);
    const [expected, ...others] = IDS.map((id) => lastValues(cluster.batchesOf(id)));
    expect(expected!.size).toBe(KEYS);
    for (const other of others) expect(other).toEqual(expected);
  },
  120_000,
);

function lastValues(batches: Buffer): Map<string, string> {
  const values = new Map<string, string>();
  for (let at = 0; at < batches.length; at += batchSizeAt(batches, at)) {
    if (isControlAt(batches, at)) continue;
    for (const { key, value } of decodeBatch(batches, at)) values.set(String(key), String(value));
  }
  return new Map([...values].sort());
}

test(
  'a bit of the journal flips: the node refuses to start, and inspect says where',
  onRequest('ROTTEN'),
  async () => {
    // The long interval keeps checkpoints from covering the journal.
    const cluster = await startCluster(3_600_000);
    await preferRotten(cluster, 'SIGKILL');
    const file = cluster.filesOf(ROTTEN).filter((name) => name.endsWith('.wal'))[0]!;
    const path = join(cluster.pathOf(ROTTEN), file);
    const sound = readFileSync(path);
    const bytes = Buffer.from(sound);
    bytes[5000]! ^= 1;
    writeFileSync(path, bytes);
    await expect(cluster.start(ROTTEN)).rejects.toThrow('CORRUPT_JOURNAL');
    const printed = await new Promise<string>((resolve) => {
      execFile(process.execPath, [PROGRAM, 'inspect', cluster.pathOf(ROTTEN)], (_error, stdout) => resolve(stdout));
    });
    expect(printed).toContain(file);
    // The failed start changed nothing, so the node works again once the file is restored.
    writeFileSync(path, sound);
    await Promise.all(IDS.map((id) => cluster.start(id)));
    await cluster.produce(1);
    await cluster.settled();
  },
  120_000,
);
