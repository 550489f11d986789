/** A node's access to its object store. Every call has a deadline, ends when the node stops, and fails only with a `VarveError`. */
import { setMaxListeners } from 'node:events';
import { abortable } from '../concurrency/abort.js';
import { type Environment, type Timer, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import {
  type ObjectBody,
  type ObjectCallOptions,
  type ObjectStore,
  type StoredObject,
  unavailable,
} from '../objects/object-store.js';

/** The read timeout is below the 30 s after which clients give up, so that they learn the cause. It counts from the last progress. */
const READ_TIMEOUT_MS = 15_000;
/** The write timeout. For an upload or a listing, it counts from the last progress. */
const WRITE_TIMEOUT_MS = 60_000;
const KEYS_PER_DELETE = 1000;

export class TimedStore {
  readonly environment: Environment;
  readonly #store: ObjectStore | undefined;
  readonly #closing = new AbortController();

  constructor(store: ObjectStore | undefined, environment: Environment) {
    this.#store = store;
    this.environment = environment;
    setMaxListeners(0, this.#closing.signal);
  }

  get location(): string {
    return this.#store?.location ?? '(none)';
  }

  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  close(): void {
    this.#closing.abort(new VarveError('CLOSED', 'this node is shutting down'));
  }

  get(key: string, position: number, length: number): Promise<Buffer> {
    return this.#call(`read ${key}`, READ_TIMEOUT_MS, (store, options) =>
      store.get(key, { position, length, ...options }),
    );
  }

  /** Like `get`, but undefined if there is no such object. */
  find(key: string, position: number, length: number): Promise<Buffer | undefined> {
    return this.get(key, position, length).catch((error: VarveError) => {
      if (error.code === 'OBJECT_NOT_FOUND') return undefined;
      throw error;
    });
  }

  put(key: string, body: ObjectBody): Promise<void> {
    return this.#call(`write ${key}`, WRITE_TIMEOUT_MS, (store, options) => {
      const read = (position: number, length: number): Promise<Uint8Array> => {
        options.onProgress();
        return body.read(position, length);
      };
      return store.put(key, { size: body.size, read }, options);
    });
  }

  list(prefix: string): Promise<StoredObject[]> {
    return this.#call(`list ${prefix}`, WRITE_TIMEOUT_MS, async (store, options) => {
      const objects: StoredObject[] = [];
      for await (const object of store.list(prefix, options)) {
        // A store that ignores the prefix must not get the objects of other partitions deleted.
        if (!object.key.startsWith(prefix)) throw new Error(`the reply names ${object.key}`);
        if (objects.push(object) % 100 === 0) options.onProgress();
      }
      return objects;
    });
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (let at = 0; at < keys.length; at += KEYS_PER_DELETE) {
      const some = keys.slice(at, at + KEYS_PER_DELETE);
      await this.#call(`delete ${some[0]}`, WRITE_TIMEOUT_MS, (store, options) => store.delete(some, options));
    }
  }

  async #call<T>(
    action: string,
    timeoutMs: number,
    call: (store: ObjectStore, options: Required<ObjectCallOptions>) => Promise<T>,
  ): Promise<T> {
    const { environment, closing, location } = this;
    closing.throwIfAborted();
    if (this.#store === undefined)
      throw new VarveError('OBJECT_STORE_UNAVAILABLE', 'this node has no object store: start it with --object-store');
    const ended = new AbortController();
    const onClose = (): void => ended.abort(closing.reason);
    let lastFailure: VarveError | undefined;
    const onRepeat = (error: VarveError): void => {
      lastFailure = error;
    };
    const onTimeout = (): void =>
      ended.abort(lastFailure ?? unavailable(location, action, `no answer in ${timeoutMs / 1000} s`));
    let timer: Timer | undefined = environment.after(timeoutMs, onTimeout);
    const onProgress = (): void => {
      environment.cancel(timer);
      timer &&= environment.after(timeoutMs, onTimeout);
    };
    closing.addEventListener('abort', onClose);
    try {
      // A custom store may ignore the signal, or throw errors of its own.
      return await abortable(call(this.#store, { signal: ended.signal, onProgress, onRepeat }), ended.signal);
    } catch (error) {
      throw error instanceof VarveError ? error : unavailable(location, action, String(error));
    } finally {
      environment.cancel(timer);
      timer = undefined;
      closing.removeEventListener('abort', onClose);
      // The caller continues on this node's own event loop, which the simulator may have frozen or ended.
      await turn(environment);
    }
  }
}
