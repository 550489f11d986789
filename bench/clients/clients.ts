/**
 * Who makes the load of a measurement: producers in this process, or in several others when one is not fast enough
 * (client-processes.ts).
 */
import type { LoadFigures } from '../../src/cluster/node/process-load.js';
import type { OfferedRate } from '../load/arrivals.js';
import { bufferBytesFor, CellProducer, producerOptions } from './cell-producer.js';
import { FloorProducer } from '../floor/floor-producer.js';
import type { Ledger } from '../load/ledger.js';
import { Load, type Measured } from '../load/load.js';
import type { RecordSource } from '../payload/record-source.js';
import type { CellSettings } from '../plan/plan.js';
import type { TargetProducer } from '../load/target.js';

export interface Clients {
  /** Of all producers. Final once they are drained. */
  readonly ledger: Ledger;
  readonly errors: number;
  readonly firstError: Error | undefined;
  readonly inFlight: number;
  /** @see Load.warmUp */
  warmUp(ms: number): Promise<void>;
  /** @see Load.measure */
  measure(ms: number): Promise<Measured>;
  /** @see Load.drain */
  drain(ms: number): Promise<boolean>;
  /** What the processes besides this one say of themselves. */
  figures(): Promise<readonly LoadFigures[]>;
  close(): Promise<void>;
}

/** Whom they send to. */
export type Target =
  | { readonly kind: 'cell'; readonly cell: CellSettings; readonly topic: string; readonly brokers: readonly string[] }
  | { readonly kind: 'floor'; readonly port: number };

export interface LoadShape {
  readonly producers: number;
  readonly window: number;
  readonly rate?: OfferedRate | undefined;
  /** Number of the first one, among those of all processes. */
  readonly firstProducer?: number;
}

export class LocalClients implements Clients {
  readonly #targets: readonly TargetProducer[];
  readonly #load: Load;

  private constructor(targets: readonly TargetProducer[], source: RecordSource, shape: LoadShape) {
    this.#targets = targets;
    this.#load = new Load(targets, source, shape.window, shape.rate, undefined, shape.firstProducer);
  }

  static async open(target: Target, source: RecordSource, shape: LoadShape): Promise<LocalClients> {
    const bufferBytes = bufferBytesFor(shape.window, source.maxRecordBytes);
    const targets: TargetProducer[] = [];
    for (let i = 0; i < shape.producers; i += 1) targets.push(await connect(target, bufferBytes));
    return new LocalClients(targets, source, shape);
  }

  get ledger(): Ledger {
    return this.#load.ledger;
  }

  get errors(): number {
    return this.#load.errors;
  }

  get firstError(): Error | undefined {
    return this.#load.firstError;
  }

  get inFlight(): number {
    return this.#load.inFlight;
  }

  warmUp(ms: number): Promise<void> {
    return this.#load.warmUp(ms);
  }

  measure(ms: number): Promise<Measured> {
    return this.#load.measure(ms);
  }

  drain(ms: number): Promise<boolean> {
    return this.#load.drain(ms);
  }

  async figures(): Promise<readonly LoadFigures[]> {
    return [];
  }

  async close(): Promise<void> {
    // Whatever became of it, nothing is sent any more.
    await this.#load.drain(0);
    await Promise.all(this.#targets.map((target) => target.close()));
  }
}

async function connect(target: Target, bufferBytes: number): Promise<TargetProducer> {
  if (target.kind === 'floor') return FloorProducer.connect(target.port, bufferBytes);
  const { cell, topic, brokers } = target;
  return new CellProducer(producerOptions(cell, brokers, bufferBytes), topic, cell.partitions);
}
