/**
 * Allocates cluster-unique producer ids on any node. Each node reserves a block at a time through the controller's log. The rest
 * of a block is discarded at a restart.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import { PRODUCER_ID_BLOCK } from '../../controller/controller-state.js';
import { invariant, VarveError } from '../../errors/errors.js';
import type { Controller } from './controller.js';

export class ProducerIds {
  readonly #controller: Controller;
  #next = 0;
  #end = 0;
  #refill: Promise<void> | undefined;

  constructor(controller: Controller) {
    this.#controller = controller;
  }

  /** @throws VarveError NOT_LEADER, OUTCOME_UNKNOWN, CONNECTION_LOST, TIMEOUT …: retriable */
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
    const first = await this.#controller.submit({ type: 'allocate-producer-ids' }, NO_CLIENT);
    if (!Number.isSafeInteger(first)) {
      throw new VarveError('OUTCOME_UNKNOWN', 'the controller returned no block of producer ids');
    }
    invariant(this.#next === this.#end, 'a block of producer ids is replaced only when it is used up');
    this.#next = first as number;
    this.#end = this.#next + PRODUCER_ID_BLOCK;
  }
}
