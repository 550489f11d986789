/** Records a store's first failed write or sync, which fails it permanently. A port of native/src/system/health.h. */
import { VarveError } from '../errors/errors.js';
import { advice, isOutOfFiles } from './disk-errors.js';

export class StoreHealth {
  readonly #root: string;
  #failure: VarveError | undefined;
  /** Called asynchronously after the first failure. */
  onFailure: (() => void) | undefined;

  /** @param root the data directory, for messages */
  constructor(root: string) {
    this.#root = root;
  }

  get failure(): VarveError | undefined {
    return this.#failure;
  }

  /** Throws the first failure, if there was one. */
  check(): void {
    if (this.#failure !== undefined) throw new VarveError(this.#failure.code, this.#failure.message);
  }

  /** Records a failure of the store. @returns `error` */
  fail(error: VarveError): VarveError {
    if (this.#failure !== undefined) return error;
    this.#failure = error;
    queueMicrotask(() => this.onFailure?.());
    return error;
  }

  /** Builds the error for a failed call that changed nothing: DISK_FULL if it lacked space or a descriptor. */
  systemFailure(what: string, path: string, error: unknown): VarveError {
    if (error instanceof VarveError) return error;
    const { code } = error as NodeJS.ErrnoException;
    const text = `${what} of ${this.#root}/${path} failed: ${code}`;
    const isFull = code === 'ENOSPC' || code === 'EDQUOT' || isOutOfFiles(error);
    return new VarveError(isFull ? 'DISK_FULL' : 'DISK_FAILED', text + advice(String(code), isFull), { cause: error });
  }

  /** Builds the error for a failed write or sync, whose effect on the file is unknown. */
  finalFailure(what: string, path: string, error: unknown): VarveError {
    if (error instanceof VarveError) return error;
    const { code } = error as NodeJS.ErrnoException;
    const text = `${what} of ${this.#root}/${path} failed: ${code}; nothing more is accepted until the data directory is reopened`;
    return new VarveError('DISK_FAILED', text, { cause: error });
  }
}
