/**
 * Gives out producer ids: any node can be asked, and no id is given twice. A node has a block of them, which the controller's
 * log has committed to it, and asks for the next one when that is used up; what is left of a block at a restart is never given
 * out.
 */
import { PRODUCER_ID_BLOCK } from '../../controller/controller-state.js';
import { VarveError } from '../../errors.js';
import type { Controller } from './controller.js';

export class ProducerIds {
  readonly #controller: Controller;
  #next = 0;
  #end = 0;
  #refill: Promise<void> | undefined;

  constructor(controller: Controller) {
    this.#controller = controller;
  }

  /** One that nobody else gets. @throws VarveError NOT_LEADER, OUTCOME_UNKNOWN, CONNECTION_LOST, TIMEOUT …: ask again */
  async take(): Promise<number> {
    while (this.#next === this.#end) {
      this.#refill ??= this.#askForBlock().finally(() => {
        this.#refill = undefined;
      });
      await this.#refill;
    }
    return this.#next++;
  }

  async #askForBlock(): Promise<void> {
    const first = await this.#controller.submit({ type: 'allocate-producer-ids' });
    if (!Number.isSafeInteger(first)) {
      throw new VarveError('OUTCOME_UNKNOWN', 'the controller returned no block of producer ids');
    }
    this.#next = first as number;
    this.#end = this.#next + PRODUCER_ID_BLOCK;
  }
}
