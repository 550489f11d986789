/** The ids that one node generates. */
import type { Environment } from '../../../main.js';

export class Ids {
  /** The producer id used for the broker's own messages, and for messages whose id is not in Java's format. */
  readonly producer: string;
  readonly firstSequence: number;
  readonly #environment: Environment;
  #lastSequence: number;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.producer = `ID:varve-${this.unique()}`;
    this.firstSequence = this.#lastSequence = Math.floor(environment.now()) * 1000;
  }

  /** Returns a random id in the form of a UUID. */
  unique(): string {
    const hex = this.#environment.randomBytes(16).toString('hex');
    return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
  }

  /** Returns a sequence number that rises with each call, and is unlikely to be used by another node. */
  nextSequence(): number {
    return ++this.#lastSequence;
  }
}
