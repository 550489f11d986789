/** Runs one session of a client after another. A session ends when it fails, so it never builds on an unknown outcome. */
import { setTimeout as delay } from 'node:timers/promises';

const BACKOFF_MS = 100;

type Session = (name: string) => Promise<void>;

export class ClientSessions {
  isStopping = false;
  /** The last error, for messages about a client that makes no progress. */
  lastError = '';
  readonly #running: Promise<void>;

  /** @param session gets a new name each time @param onError called when a session fails */
  constructor(client: string, session: Session, onError: (error: Error) => void) {
    this.#running = this.#loop(client, session, onError);
  }

  stop(): Promise<void> {
    this.isStopping = true;
    return this.#running;
  }

  async #loop(client: string, session: Session, onError: (error: Error) => void): Promise<void> {
    for (let generation = 1; ; generation++) {
      await delay(generation === 1 ? 0 : BACKOFF_MS);
      if (this.isStopping) return;
      await session(`${client}.${generation}`).catch((error: Error) => {
        this.lastError = ` (last error of ${client}: ${error.message})`;
        onError(error);
      });
    }
  }
}
