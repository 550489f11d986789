/** Latencies of each cell, all rounds together, as HdrHistogram's tools read them (.hgrm): percentiles down to one record, in milliseconds. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import hdr from 'hdr-histogram-js';
import { latencyHistogram } from '../load/load.js';
import { type CellSettings, cellName } from '../plan/plan.js';

/** Output lines per halving of the distance to the 100th percentile. */
const TICKS = 5;
const US_PER_MS = 1000;

export class LatencyLogs {
  readonly #cells = new Map<string, hdr.Histogram>();

  /** @param latency a histogram in microseconds, which the caller may change afterwards */
  add(cell: CellSettings, latency: hdr.Histogram): void {
    const name = cellName(cell).replace(/[ =,()]+/g, '-');
    const all = this.#cells.get(name) ?? latencyHistogram();
    all.add(latency);
    this.#cells.set(name, all);
  }

  /** Serializes the histograms for `restore`. */
  packed(): Record<string, string> {
    return Object.fromEntries(
      [...this.#cells].map(([name, latency]) => [name, hdr.encodeIntoCompressedBase64(latency)]),
    );
  }

  restore(packed: Readonly<Record<string, string>>): void {
    for (const [name, latency] of Object.entries(packed)) {
      this.#cells.set(name, hdr.decodeFromCompressedBase64(latency, 32));
    }
  }

  /** Writes one file per cell, such as `acks-all-sync-256k-none-1k.hgrm`, and returns the number of files. */
  write(folder: string): number {
    mkdirSync(folder, { recursive: true });
    for (const [name, latency] of this.#cells) {
      writeFileSync(join(folder, `${name}.hgrm`), latency.outputPercentileDistribution(TICKS, US_PER_MS));
    }
    return this.#cells.size;
  }
}
