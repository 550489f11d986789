/** A simulated client's session. It is a real `MachineSession` on one node, as a broker would open for a connection, and dies with that node. */
import type { MachineHandle } from '../../src/cluster/machine/machine-handle.js';
import type { MachineSession } from '../../src/cluster/machine/machine-session.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import type { SimProcess } from './sim-process.js';

/** How soon a client notices that its node is gone. */
const NOTICE_MS = 100;
const WAY_MS = 1;

interface SessionHost {
  readonly process: SimProcess;
  readonly handle: MachineHandle;
}

export class TrialSession {
  readonly #client: Environment;
  readonly #host: SessionHost | undefined;
  #session: MachineSession | undefined;

  /** @param host undefined if no node is running */
  constructor(client: Environment, host: SessionHost | undefined) {
    this.#client = client;
    this.#host = host;
  }

  submit(command: unknown, body?: Uint8Array): Promise<unknown> {
    return this.#call((session) => session.submit(command, body));
  }

  /** Closes the session. Errors are ignored: if the node is gone, the leader ends the session. */
  close(): Promise<void> {
    return this.#call((session) => session.close()).catch(() => {});
  }

  async #call<T>(call: (session: MachineSession) => Promise<T>): Promise<T> {
    const client = this.#client;
    if (this.#host === undefined || this.#host.process.isDead) {
      await sleep(client, NOTICE_MS);
      throw new VarveError('SESSION_EXPIRED', 'the node of this session has stopped. Open a new session');
    }
    const { process, handle } = this.#host;
    return new Promise((resolve, reject) => {
      const arrive = (settle: () => void): void => {
        client.cancel(watch);
        client.after(WAY_MS, settle);
      };
      const watch = client.every(NOTICE_MS, () => {
        if (process.isDead)
          arrive(() => reject(new VarveError('OUTCOME_UNKNOWN', 'the node of this session has stopped')));
      });
      process.environment.nextTurn(() => {
        this.#session ??= handle.session();
        call(this.#session).then(
          (answer) => arrive(() => resolve(answer)),
          (error: unknown) => arrive(() => reject(error)),
        );
      });
    });
  }
}
