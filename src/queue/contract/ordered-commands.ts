/**
 * Submits a session's commands, but answers those that would change nothing with a read instead of a write.
 *
 * Such a command is deferred while the leader is asked. Any command submitted meanwhile submits the deferred ones first, so all commands
 * still take effect in call order.
 */
import type { Origin } from '../../concurrency/change-origin.js';
import type { Environment } from '../../main.js';
import type { Submit } from './renewable-session.js';

/** How long to wait for the read. A leader that takes longer has probably gone, and the session knows how to wait for the next. */
const READ_MS = 1000;

interface Session<Command> {
  readonly submit: Submit<Command>;
}

export class OrderedCommands<Command> {
  readonly #session: Session<Command>;
  readonly #environment: Environment;
  /** Callbacks that submit the deferred commands. */
  readonly #deferred = new Set<() => void>();
  #lastSubmitted: Promise<unknown> | undefined;
  #last: Promise<unknown> | undefined;

  constructor(session: Session<Command>, environment: Environment) {
    this.#session = session;
    this.#environment = environment;
  }

  submit(command: Command, body: Buffer | undefined, origin: Origin): Promise<unknown> {
    if (this.#deferred.size > 0) this.flush();
    this.#lastSubmitted = this.#session.submit(command, body, origin);
    this.#last = this.#lastSubmitted;
    return this.#last;
  }

  /** @param ask resolves with `[answer]` if the command would change nothing; otherwise the command is submitted */
  submitIfNeeded(command: Command, ask: () => Promise<unknown>, origin: Origin): Promise<unknown> {
    const earlier = this.idle();
    this.#last = new Promise((resolve) => {
      const timer = this.#environment.after(READ_MS, () => this.flush());
      const end = (answer: unknown): void => {
        this.#deferred.delete(submit);
        this.#environment.cancel(timer);
        resolve(answer);
      };
      const submit = (): void => {
        this.#lastSubmitted = this.#session.submit(command, undefined, origin);
        end(this.#lastSubmitted);
      };
      this.#deferred.add(submit);
      const read = Promise.resolve(this.#lastSubmitted).then(() => this.#deferred.has(submit) && ask());
      void Promise.all([read.catch(() => undefined), earlier]).then(([result]) => {
        if (!this.#deferred.has(submit)) return;
        if (Array.isArray(result)) end(result[0]);
        else this.flush();
      });
    });
    return this.#last;
  }

  /** Submits the deferred commands. */
  flush(): void {
    for (const submit of this.#deferred) submit();
  }

  /** Resolves when the commands so far have been answered or have failed. */
  async idle(): Promise<void> {
    await this.#last?.catch(() => {});
  }
}
