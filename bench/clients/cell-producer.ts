/** Adapts Varve's Producer to the load generator. */
import type { Acks, ProducerOptions, SendCallback } from '../../src/client/options.js';
import { Producer } from '../../src/client/producer/producer.js';
import { VarveError } from '../../src/errors/errors.js';
import type { CellSettings } from '../plan/plan.js';
import type { Routing, TargetProducer } from '../load/target.js';

export class CellProducer implements TargetProducer {
  readonly acks: Acks | undefined;
  readonly #producer: Producer;
  readonly #topic: string;
  readonly #partitions: number;
  #sent = 0;

  /**
   * @param partitions the number of partitions, which are written round-robin
   * @param ProducerOfBuild another build's class, for a comparison with that build
   */
  constructor(options: ProducerOptions, topic: string, partitions = 1, ProducerOfBuild = Producer) {
    this.acks = options.acks;
    this.#producer = new ProducerOfBuild(options);
    this.#topic = topic;
    this.#partitions = partitions;
  }

  send(value: Buffer, done: SendCallback, routing?: Routing): void {
    const topic = this.#topic;
    const record = routing
      ? { topic, value, key: routing.key, ...(routing.partition !== undefined && { partition: routing.partition }) }
      : { topic, value, partition: this.#sent++ % this.#partitions };
    if (!this.#producer.enqueue(record, done)) {
      throw new VarveError('OVERLOADED', 'more records are in flight than the producer can buffer');
    }
  }

  close(): Promise<void> {
    return this.#producer.close();
  }
}

/** The producer options for a cell (one combination of settings). `bufferBytes` must fit all records in flight. */
export function producerOptions(cell: CellSettings, brokers: readonly string[], bufferBytes: number): ProducerOptions {
  return {
    brokers,
    acks: cell.acks,
    ...(cell.idempotence === false && { idempotence: false }),
    compression: cell.compression,
    ...(cell.batch === 'record' ? { batchRecords: 1 } : { batchBytes: cell.batch }),
    ...(cell.lingerMs !== undefined && { lingerMs: cell.lingerMs }),
    bufferBytes,
  };
}

/** A producer buffer size that fits all records in flight with their overhead, and is at least the default. */
export function bufferBytesFor(window: number, recordBytes: number): number {
  return Math.max(32 * 1024 * 1024, 2 * window * (recordBytes + 128));
}
