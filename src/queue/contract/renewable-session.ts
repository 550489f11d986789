/**
 * A state machine's session that can be renewed after this node was frozen or cut off.
 *
 * The leader ends the session of a node that stays away, and the node learns that only from its next command, which is then lost. So a
 * node that returns sends a command without effect first, and holds new commands back until it is answered:
 *
 * | The session         | Commands from before the return | Held commands          |
 * | ------------------- | ------------------------------- | ---------------------- |
 * | is alive            | are applied                     | follow them            |
 * | has ended           | fail, since they are stale      | go to the next session |
 * | gets no answer soon | keep waiting                    | wait behind them       |
 */
import { NO_CLIENT, type Origin, refuseIfAbandoned } from '../../concurrency/change-origin.js';
import type { Environment, MachineSession } from '../../main.js';

/**
 * How long the check whether the session is alive may take. Commands are held back no longer than this, or a second outage could carry
 * them into a later session when they are stale.
 */
const PROBE_MS = 5000;

export type Submit<Command> = (command: Command, body: Buffer | undefined, origin: Origin) => Promise<unknown>;

type Verdict = 'alive' | 'ended' | 'silent';

export class RenewableSession<Command> {
  readonly #session: MachineSession;
  readonly #environment: Environment;
  readonly #noOp: Command;
  readonly #submitToNext: Submit<Command>;
  /** The commands that wait for the renewal. Undefined unless one is under way. */
  #held: ((submit: Submit<Command>) => void)[] | undefined;
  #renewal: Promise<void> | undefined;

  /** @param noOp a command without effect @param submitToNext takes the held commands if the session has ended */
  constructor(session: MachineSession, environment: Environment, noOp: Command, submitToNext: Submit<Command>) {
    this.#session = session;
    this.#environment = environment;
    this.#noOp = noOp;
    this.#submitToNext = submitToNext;
  }

  /** Whether the session has ended. It stays false during a renewal, so that no command reaches the next session before the held ones. */
  get isEnded(): boolean {
    return this.#held === undefined && this.#session.ended !== undefined;
  }

  /** While commands are held back, a promise for the end of the renewal; otherwise undefined. Never rejects. */
  get renewal(): Promise<void> | undefined {
    return this.#held && this.#renewal;
  }

  /** @param origin the command is not sent again once this client has gone, and then fails with CHANGE_FAILED */
  submit(command: Command, body: Buffer | undefined, origin: Origin): Promise<unknown> {
    const held = this.#held;
    if (held === undefined) return this.#submitNow(command, body, origin);
    // The body is copied, since the caller may reuse its buffer while the command is held back.
    const copy = body && Buffer.from(body);
    return new Promise((resolve, reject) => {
      held.push((submit) => submit(command, copy, origin).then(resolve, reject));
    });
  }

  renew(): void {
    if (this.#held !== undefined || this.isEnded) return;
    this.#held = [];
    this.#renewal = this.probe().then((verdict) =>
      this.#release(verdict === 'ended' ? this.#submitToNext : this.#submitNow),
    );
  }

  /** Finds out whether the session is alive, and holds no command back. */
  probe(): Promise<Verdict> {
    return new Promise((resolve) => {
      const timer = this.#environment.after(PROBE_MS, () => resolve('silent'));
      timer.unref();
      void this.#session
        .submit(this.#noOp)
        .then(
          () => resolve('alive'),
          () => resolve('ended'),
        )
        .then(() => this.#environment.cancel(timer));
    });
  }

  close(): Promise<void> {
    this.#release(this.#submitNow);
    return this.#session.close();
  }

  #release(submit: Submit<Command>): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const release of held) release(submit);
  }

  readonly #submitNow: Submit<Command> = (command, body, origin) => {
    if (origin === NO_CLIENT) return this.#session.submit(command, body);
    const submit = (): Promise<unknown> => this.#session.submitChange(command, origin, body);
    // A change with a `changeId` need not be withdrawn when its client leaves, since the replicated state refuses late copies of it.
    if (origin.changeId !== undefined) return submit();
    let wasWithdrawn = false;
    const withdrawal = { isWithdrawn: () => (wasWithdrawn ||= origin.isAbandoned), substitute: this.#noOp };
    return this.#session.withdrawable(withdrawal, submit).then((answer) => {
      if (wasWithdrawn) refuseIfAbandoned(origin);
      return answer;
    });
  };
}
