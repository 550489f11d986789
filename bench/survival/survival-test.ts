/** Runs strikes one after the other on clusters of their own, and replaces them when a guarantee was violated. */
import { join } from 'node:path';
import type { Cleanup } from '../../harness/cleanup.js';
import type { RecordSource } from '../payload/record-source.js';
import { faultKind } from '../plan/fault.js';
import type { Strike } from '../plan/strikes.js';
import type { SurvivalResult } from '../result/result.js';
import type { PowerSupply } from './power-supply.js';
import { ProvingGround } from './proving-ground.js';
import { strike } from './strike.js';

/**
 * Faults of the leader strike nodes with default settings, so that failover times are the real ones. Faults of all nodes strike a
 * second cluster. It has no periodic checkpoint, which would flush what flush=none has at risk if it came just before the cut. It
 * also has a short election timeout, because most of such a strike is spent waiting for elections.
 */
const NODE_FLAGS = {
  leader: [],
  all: ['--checkpoint-interval-ms', '3600000', '--election-ms', '400', '--heartbeat-ms', '50'],
} as const;

export class SurvivalTest {
  readonly #power: PowerSupply | undefined;
  readonly #folder: string;
  readonly #cleanup: Cleanup;
  readonly #grounds = new Map<keyof typeof NODE_FLAGS, ProvingGround>();
  #started = 0;

  /** @param power undefined when no strike cuts the power */
  constructor(power: PowerSupply | undefined, folder: string, cleanup: Cleanup) {
    this.#power = power;
    this.#folder = folder;
    this.#cleanup = cleanup;
  }

  /** @returns in the order of the strike's cells, whose records come from `sources` */
  async run(planned: Strike, sources: readonly RecordSource[]): Promise<SurvivalResult[]> {
    const { nodes } = faultKind(planned.fault);
    const ground = this.#grounds.get(nodes) ?? (await this.#start(NODE_FLAGS[nodes]));
    this.#grounds.set(nodes, ground);
    const results = await strike(ground, planned, sources);
    if (results.some(({ broken }) => broken !== undefined)) await this.close();
    return results;
  }

  async close(): Promise<void> {
    for (const ground of this.#grounds.values()) await ground.close();
    this.#grounds.clear();
  }

  #start(flags: readonly string[]): Promise<ProvingGround> {
    const folder = join(this.#folder, `survival-${++this.#started}`);
    return ProvingGround.start({ folder, power: this.#power, flags }, this.#cleanup);
  }
}
