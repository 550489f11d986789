/** Keeps out of a table's log what a replica of an earlier release could not apply, and raises the machine's version for it otherwise. */
import { VarveError } from '../errors/errors.js';
import type { RunningMachine } from '../machine/running-machine.js';
import { keyOf } from '../table-state/key-map.js';
import { lastLinkOf, orderBaseOf } from '../table-state/order-keys.js';
import { type Call, needsLevel9 } from '../table-state/table-calls.js';
import { needsLevel, newestFeatureOf, type TableFeature, VERSIONS } from '../table-state/table-features.js';
import type { TableCommand, TableState } from '../table-state/table-state.js';

const COMMAND_FEATURES: Readonly<Record<TableCommand[0], TableFeature>> = {
  calls: 'tables',
  copy: 'tables',
  tick: 'tables',
  forget: 'table-purges',
};

export interface GateHost {
  readonly name: string;
  /** Whether every replica's code knows the machine version that this feature needs. */
  mayUpgrade(feature: TableFeature): boolean;
}

export class FeatureGate {
  readonly #running: RunningMachine<TableState>;
  readonly #host: GateHost;

  constructor(running: RunningMachine<TableState>, host: GateHost) {
    this.#running = running;
    this.#host = host;
  }

  has(feature: TableFeature): boolean {
    return this.#running.version >= VERSIONS[feature];
  }

  /** Whether the feature is in effect, or could be. */
  allows(feature: TableFeature): boolean {
    return this.has(feature) || this.#host.mayUpgrade(feature);
  }

  /** Puts a feature into effect if all nodes support it. @returns whether it is in effect @throws as `RunningMachine.upgrade` */
  async enable(feature: TableFeature): Promise<boolean> {
    if (this.has(feature)) return true;
    if (this.#host.mayUpgrade(feature)) await this.#running.upgrade(VERSIONS[feature]);
    // A new leader may not have applied an earlier upgrade yet.
    else await this.#running.query(() => {});
    return this.has(feature);
  }

  /** Submits a command of the leader's own. @throws VarveError UNSUPPORTED_VERSION; as `RunningMachine.submit` */
  async submit(command: Exclude<TableCommand, { 0: 'calls' }>, body?: Buffer): Promise<void> {
    const feature = COMMAND_FEATURES[command[0]];
    if (!this.has(feature) && !(await this.enable(feature))) throw needsLevel(this.#host.name, feature);
    await this.#running.submitUpkeep(command, body);
  }

  /**
   * Enables what a handle's calls need.
   * @returns undefined if there is nothing to wait for
   * @throws VarveError INVALID_ARGUMENT, as a leader of an earlier release does, so that handles need to recognize only one code
   */
  admit(calls: readonly Call[]): Promise<void> | undefined {
    const feature = this.#meetsLoadedOrder(calls) ? 'ordered-streams' : newestFeatureOf(calls);
    if (!this.has(feature)) return this.#require(feature);
    // A `clear` works at every level, but is atomic only with large batches.
    const mayClearBetter = !this.has('large-table-batches') && this.allows('large-table-batches');
    return mayClearBetter && calls.some(([kind]) => kind === 'clear')
      ? this.#require('large-table-batches')
      : undefined;
  }

  async #require(feature: TableFeature): Promise<void> {
    if (await this.enable(feature)) return;
    const { name } = this.#host;
    if (feature === 'large-table-batches') throw needsLevel9(name);
    throw new VarveError('INVALID_ARGUMENT', needsLevel(name, feature).message);
  }

  /**
   * A dump brings an order's keys as plain puts, so a table can have an order before the version that writes its links. An append must not
   * slip past that order.
   */
  #meetsLoadedOrder(calls: readonly Call[]): boolean {
    if (this.has('ordered-streams')) return false;
    const { index } = this.#running.machine;
    return calls.some(
      ([kind, , , set]) => kind === 'append' && lastLinkOf(index, orderBaseOf(keyOf(set))) !== undefined,
    );
  }
}
