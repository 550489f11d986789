/**
 * Repairs a node's corrupted replicas from peers, one at a time, retrying with back-off.
 *
 * A repair fails if no peer has the data (corrupted, deleted, or the peer is down) or there is no space for the new file. The
 * failure is reported, and the replica keeps voting and acknowledging, but does not lead.
 */
import { type Backoff, backoffMs } from '../../concurrency/backoff.js';
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { ByteRation } from '../../log/compaction/byte-ration.js';
import type { RepairReport } from '../../log/log.js';
import { PeerBatches, type RepairPeer } from './peer-batches.js';
import type { Replica } from '../replica/replica.js';
import type { RepairStats } from '../status.js';

const BACKOFF: Backoff = { minMs: 500, maxMs: 60_000 };

export interface RepairerHost {
  readonly environment: Environment;
  /** The rate limit for fetching repair data; 0 means no limit. */
  readonly bytesPerSecond: number;
  /** The connected peers. */
  peers(): readonly RepairPeer[];
  onRepaired(replica: Replica, report: RepairReport): void;
  onFailed(replica: Replica, error: VarveError): void;
  onFatal(error: unknown): void;
}

export class Repairer {
  readonly #host: RepairerHost;
  readonly #stop = new AbortController();
  readonly #ration: ByteRation;
  readonly #waiting = new Set<Replica>();
  #running: Promise<void> | undefined;
  /** Aborted to end the retry back-off early. */
  #wake = new AbortController();
  #pauses = 0;
  #batches = 0;
  #bytes = 0;
  #failures = 0;

  constructor(host: RepairerHost) {
    this.#host = host;
    this.#ration = new ByteRation(host.bytesPerSecond, this.#stop.signal, host.environment);
  }

  get stats(): RepairStats {
    return { batches: this.#batches, bytes: this.#bytes, failures: this.#failures };
  }

  add(replica: Replica): void {
    if (this.#stop.signal.aborted || this.#waiting.has(replica)) return;
    this.#waiting.add(replica);
    this.retry();
    this.#running ??= this.#run();
  }

  /** Retries failed repairs now, for example after a peer has connected. */
  retry(): void {
    this.#pauses = 0;
    this.#wake.abort();
  }

  /** Resolves when the repair that is going on has ended. */
  async stop(): Promise<void> {
    this.#stop.abort(new VarveError('CLOSED', 'this node is shutting down'));
    this.#wake.abort();
    await this.#running;
  }

  async #run(): Promise<void> {
    while (this.#waiting.size > 0 && !this.#stop.signal.aborted) {
      this.#wake = new AbortController();
      for (const replica of [...this.#waiting]) {
        if (await this.#repairReplica(replica)) this.#waiting.delete(replica);
      }
      if (this.#waiting.size === 0 || this.#stop.signal.aborted) continue;
      await sleep(this.#host.environment, backoffMs(BACKOFF, this.#pauses), this.#wake.signal).catch(() => {});
      this.#pauses++;
    }
    // `#running` is cleared synchronously with the last check, so that a later `add` starts a new run.
    this.#running = undefined;
  }

  /** @returns false if the repair must be retried */
  async #repairReplica(replica: Replica): Promise<boolean> {
    const { signal } = this.#stop;
    const { log } = replica;
    if (signal.aborted || log.health === 'sound') return true;
    try {
      const report = await log.repair(new PeerBatches(log, this.#host.peers(), this.#ration), signal);
      this.#batches += report.batches;
      this.#bytes += report.bytes;
      if (log.health === 'damaged') return false;
      this.#host.onRepaired(replica, report);
      return true;
    } catch (error) {
      if (signal.aborted) return true;
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') {
        this.#host.onFatal(error);
        return true;
      }
      // The store reports these errors itself.
      if (error.code === 'CLOSED' || error.code === 'DISK_FAILED') return true;
      this.#failures++;
      this.#host.onFailed(replica, error);
      return false;
    }
  }
}
