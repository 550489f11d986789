/** The load generators: producers in this process, or in several others when one is not fast enough (client-processes.ts). */
import { pathToFileURL } from 'node:url';
import type { LoadFigures } from '../../src/cluster/node/process-load.js';
import type { OfferedRate } from '../load/arrivals.js';
import { bufferBytesFor, CellProducer, producerOptions } from './cell-producer.js';
import { FloorProducer } from '../floor/floor-producer.js';
import { Load, type LoadObserver } from '../load/load.js';
import type { RecordSource } from '../payload/record-source.js';
import type { CellSettings } from '../plan/plan.js';
import type { TargetProducer } from '../load/target.js';

/** The producers of one load, in one or several processes. `ledger` covers all of them, and is final once they are drained. */
export interface Clients
  extends Pick<Load, 'ledger' | 'errors' | 'firstError' | 'inFlight' | 'warmUp' | 'measure' | 'drain' | 'close'> {
  /** Resource usage of the child processes. */
  figures(): Promise<readonly LoadFigures[]>;
}

export type Target =
  | {
      readonly kind: 'cell';
      readonly cell: CellSettings;
      readonly topic: string;
      readonly brokers: readonly string[];
      /** The entry point of the build whose Producer is used. Default: this build. */
      readonly library?: string | undefined;
    }
  | { readonly kind: 'floor'; readonly port: number };

export interface LoadShape {
  readonly producers: number;
  readonly window: number;
  readonly rate?: OfferedRate | undefined;
  /** This process's first producer number, counted over all processes. */
  readonly firstProducer?: number;
}

export class LocalClients extends Load implements Clients {
  static async open(
    target: Target,
    source: RecordSource,
    shape: LoadShape,
    observer?: LoadObserver,
  ): Promise<LocalClients> {
    const bufferBytes = bufferBytesFor(shape.window, source.maxRecordBytes);
    const targets: TargetProducer[] = [];
    for (let i = 0; i < shape.producers; i += 1) targets.push(await connect(target, bufferBytes));
    return new LocalClients(targets, source, shape.window, shape.rate, observer, shape.firstProducer);
  }

  async figures(): Promise<readonly LoadFigures[]> {
    return [];
  }
}

async function connect(target: Target, bufferBytes: number): Promise<TargetProducer> {
  if (target.kind === 'floor') return FloorProducer.connect(target.port, bufferBytes);
  const { cell, topic, brokers, library } = target;
  const build = library === undefined ? undefined : await import(pathToFileURL(library).href);
  return new CellProducer(producerOptions(cell, brokers, bufferBytes), topic, cell.partitions, build?.Producer);
}
