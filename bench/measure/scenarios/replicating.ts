/** Processor time for what is replicated, of all processes, the client's too: a cluster's, and three bare servers'. */
import { CellProducer, bufferBytesFor, producerOptions } from '../../clients/cell-producer.js';
import { type BenchCluster, topicOf } from '../../cluster/cluster.js';
import type { FloorCluster } from '../../floor/floor-cluster.js';
import { FloorProducer } from '../../floor/floor-producer.js';
import { processCost } from '../../../harness/process-cost.js';
import { Load } from '../../load/load.js';
import { loadEvents, makeTemplates, RecordSource, runIdentity } from '../../payload/record-source.js';
import type { TargetProducer } from '../../load/target.js';

const RECORD_BYTES = 1024;
const PRODUCERS = 8;
const WINDOW = 128;
const WARMUP_MS = 300;
const DRAIN_MS = 60_000;
const MB = 1e6;
const BUFFER_BYTES = bufferBytesFor(WINDOW, RECORD_BYTES);
const CELL = { acks: 'all', flush: 'sync', batch: 256 * 1024, compression: 'none', recordBytes: RECORD_BYTES } as const;

export class Replicating {
  readonly #cluster: BenchCluster;
  readonly #floor: FloorCluster;
  readonly #templates = makeTemplates(loadEvents(), RECORD_BYTES);
  #runs = 0;

  constructor(cluster: BenchCluster, floor: FloorCluster) {
    this.#cluster = cluster;
    this.#floor = floor;
  }

  /** Milliseconds for a MB. */
  varve(ms: number): Promise<number> {
    const options = producerOptions(CELL, this.#cluster.brokers, BUFFER_BYTES);
    const targets = Array.from({ length: PRODUCERS }, () => new CellProducer(options, topicOf(CELL.flush)));
    const pids = this.#cluster.nodeIds.map((id) => this.#cluster.node(id).pid!);
    return this.#measure(targets, pids, ms);
  }

  async floor(ms: number): Promise<number> {
    const connecting = Array.from({ length: PRODUCERS }, () => FloorProducer.connect(this.#floor.port, BUFFER_BYTES));
    return this.#measure(await Promise.all(connecting), this.#floor.pids, ms);
  }

  async #measure(targets: readonly TargetProducer[], servers: readonly number[], ms: number): Promise<number> {
    const source = new RecordSource(this.#templates, runIdentity(1, this.#runs++));
    const load = new Load(targets, source, WINDOW);
    await load.warmUp(WARMUP_MS);
    const before = cpuMs([process.pid, ...servers]);
    const { records } = await load.measure(ms);
    const spent = cpuMs([process.pid, ...servers]) - before;
    await load.drain(DRAIN_MS);
    await Promise.all(targets.map((target) => target.close()));
    if (load.firstError !== undefined) throw load.firstError;
    return spent / ((records * RECORD_BYTES) / MB);
  }
}

function cpuMs(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + Array.from(processCost(pid).cpuMs.values()).reduce((a, b) => a + b, 0), 0);
}
