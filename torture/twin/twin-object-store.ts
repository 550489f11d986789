/**
 * An object store in memory, on an injected clock, with the faults of src/objects/object-store.ts. A call takes effect after half of its
 * latency, and is answered after the other half. Aborting a call ends the wait, but not its effect.
 */
import { abortable } from '../../src/concurrency/abort.js';
import { type Environment, sleep, turn } from '../../src/system/environment.js';
import {
  checkKey,
  notFound,
  type ObjectBody,
  type ObjectStore,
  readBody,
  type StoredObject,
  unavailable,
} from '../../src/objects/object-store.js';

export type ObjectOperation = 'put' | 'get' | 'list' | 'delete';

/**
 * - `refused`: the call fails, and has no effect.
 * - `lost-reply`: it takes effect, and then fails.
 * - `hang`: it waits for `release`, and then goes on as usual.
 */
export type ObjectFault = 'refused' | 'lost-reply' | 'hang';

const PIECE_BYTES = 256 * 1024;

type CallOptions = { signal?: AbortSignal };

export class TwinObjectStore implements ObjectStore {
  readonly location = 'memory://objects';
  readonly objects = new Map<string, { readonly bytes: Buffer; readonly modifiedMs: number }>();
  /** Calls that were made, whatever their outcome. */
  readonly calls: Record<ObjectOperation, number> = { put: 0, get: 0, list: 0, delete: 0 };
  uploadedBytes = 0;
  downloadedBytes = 0;
  latencyMs: number | (() => number) = 0;
  /** The rate of the link, which all downloads share. */
  bytesPerSecond: number = Number.POSITIVE_INFINITY;
  /** While set, every call fails with this cause. */
  outage: string | undefined;
  /** The HTTP status that comes with the outage. */
  outageStatus: number | undefined;
  /** Chooses the fault of each call. `key` is the prefix of a listing, and the first key of a deletion. */
  faultOf: (operation: ObjectOperation, key: string) => ObjectFault | undefined = () => undefined;
  readonly #environment: Environment;
  readonly #hanging: (() => void)[] = [];
  #linkFreeAt = 0;

  /** @param environment must outlive the nodes, or a call would end with its caller's process */
  constructor(environment: Environment) {
    this.#environment = environment;
  }

  get hangingCalls(): number {
    return this.#hanging.length;
  }

  /** Resumes all hanging calls. */
  release(): void {
    for (const resume of this.#hanging.splice(0)) resume();
  }

  /** Flips one bit of an object. A second call restores it. */
  corrupt(key: string, position?: number): void {
    const { bytes } = this.objects.get(key)!;
    bytes[position ?? bytes.length >> 1]! ^= 1;
  }

  async put(key: string, body: ObjectBody, options?: CallOptions): Promise<void> {
    checkKey(key);
    const modifiedMs = this.#environment.now();
    const bytes = Buffer.from(await readBody(body, 0, body.size));
    await this.#call('put', key, options, () => {
      this.uploadedBytes += bytes.length;
      this.objects.set(key, { bytes, modifiedMs });
    });
  }

  async get(
    key: string,
    options?: CallOptions & { position?: number; length?: number; onProgress?: () => void },
  ): Promise<Buffer> {
    checkKey(key);
    const { position = 0, length = Number.POSITIVE_INFINITY } = options ?? {};
    const found = await this.#call('get', key, options, () => {
      const bytes = this.objects.get(key)?.bytes.subarray(position, position + length);
      if (bytes === undefined) throw notFound(this.location, key);
      this.downloadedBytes += bytes.length;
      return Buffer.from(bytes);
    });
    for (let left = found.length; left > 0 && Number.isFinite(this.bytesPerSecond); left -= PIECE_BYTES) {
      const now = this.#environment.monotonic();
      this.#linkFreeAt = Math.max(this.#linkFreeAt, now) + (1000 * Math.min(left, PIECE_BYTES)) / this.bytesPerSecond;
      await sleep(this.#environment, Math.ceil(this.#linkFreeAt - now), options?.signal);
      options?.onProgress?.();
    }
    return found;
  }

  async *list(prefix: string, options?: CallOptions): AsyncIterable<StoredObject> {
    yield* await this.#call('list', prefix, options, () =>
      [...this.objects]
        .filter(([key]) => key.startsWith(prefix))
        .map(([key, { bytes, modifiedMs }]) => ({ key, size: bytes.length, modifiedMs })),
    );
  }

  async delete(keys: readonly string[], options?: CallOptions): Promise<void> {
    keys.forEach(checkKey);
    if (keys.length === 0) return;
    await this.#call('delete', keys[0]!, options, () => {
      for (const key of keys) this.objects.delete(key);
    });
  }

  #call<T>(operation: ObjectOperation, key: string, options: CallOptions | undefined, effect: () => T): Promise<T> {
    options?.signal?.throwIfAborted();
    this.calls[operation]++;
    const fault = this.faultOf(operation, key);
    const latencyMs = typeof this.latencyMs === 'number' ? this.latencyMs : this.latencyMs();
    const travel = (): Promise<void> =>
      latencyMs === 0 ? turn(this.#environment) : sleep(this.#environment, latencyMs / 2);
    const run = async (): Promise<T> => {
      await travel();
      if (fault === 'hang') await new Promise<void>((resume) => this.#hanging.push(resume));
      const refusal = this.outage ?? (fault === 'refused' ? 'SlowDown' : undefined);
      if (refusal !== undefined) throw unavailable(this.location, `${operation} ${key}`, refusal, this.outageStatus);
      const result = effect();
      await travel();
      if (fault === 'lost-reply') throw unavailable(this.location, `${operation} ${key}`, 'the connection was reset');
      return result;
    };
    return abortable(run(), options?.signal);
  }
}
