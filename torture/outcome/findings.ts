/** The findings of a run on a target. Each has a name that other runs give it too, so that a user can accept it. */
import { EXIT_CODES, gravestExitCode } from '../../harness/exit-codes.js';
import type { TargetFinding } from './outcome.js';
import type { Failure } from './blame.js';

export class Findings {
  readonly all: TargetFinding[] = [];
  readonly #accept: readonly string[];
  readonly #keepGoing: boolean;
  readonly #onFound: (finding: TargetFinding) => void;

  /** @param onFound gets each new finding that is not accepted */
  constructor(accept: readonly string[], keepGoing: boolean, onFound: (finding: TargetFinding) => void = () => {}) {
    this.#onFound = onFound;
    this.#accept = accept;
    this.#keepGoing = keepGoing;
  }

  has(name: string): boolean {
    return this.all.some((finding) => finding.name === name);
  }

  accepts(name: string): boolean {
    return this.#accept.some((accepted) => this.#covers(accepted, name));
  }

  #covers(accepted: string, name: string): boolean {
    return `${name}:`.startsWith(`${accepted}:`);
  }

  /** Keeps the first finding of each name. A failure of the tool cannot be accepted. */
  add(name: string, { kind, message }: Failure): void {
    const isAccepted = kind !== 'tool' && this.accepts(name);
    if (this.has(name)) return;
    const finding = { name, kind, message, isAccepted };
    this.all.push(finding);
    if (!isAccepted) this.#onFound(finding);
  }

  get endsRun(): boolean {
    return this.all.some(({ kind, isAccepted }) => kind === 'tool' || !(isAccepted || this.#keepGoing));
  }

  /** The accepted names that match no finding. */
  get unmatched(): string[] {
    return this.#accept.filter((accepted) => !this.all.some(({ name }) => this.#covers(accepted, name)));
  }

  /** All findings that are not accepted, with the kind of the gravest. */
  get failure(): Failure | undefined {
    const open = this.all.filter(({ isAccepted }) => !isAccepted);
    const code = gravestExitCode(open.map(({ kind }) => kind));
    const gravest = open.find(({ kind }) => EXIT_CODES[kind] === code);
    const texts = [...new Set(open.map(({ message }) => message))].map((message) => {
      const named = open.filter((one) => one.message === message && one.kind !== 'tool');
      return [message, ...named.map(({ name }) => `finding  ${name}`)].join('\n');
    });
    return gravest && { kind: gravest.kind, message: texts.join('\n\n') };
  }
}
