/** The interface between Varve's tools and any library or program that keeps data in a directory (docs/guides/torture-a-store.md). */
import type { TargetPromises } from './target.js';

/** What the functions of a store's module are called with. A command gets both as its last two arguments. */
export interface StoreContext {
  /** The directory in which the store keeps all its data. Its path is the same in every call. */
  readonly data: string;
  /** A key of the module's `settings`. */
  readonly setting: string;
}

/** The default export of a module with a workload and a check. Each is a function or a command, and runs in a process of its own. */
export interface WorkloadTarget {
  /** The ways to run the store, and when a promise takes effect under each. Default: `{ default: {} }`, at once. */
  readonly settings?: Readonly<Record<string, Omit<TargetPromises, 'acks' | 'once'>>>;
  /** Fills the empty directory, once. What it leaves counts as durable. */
  readonly prepare?: readonly string[] | ((context: StoreContext) => unknown);
  /**
   * Changes the data, and calls `promise` with a JSON value whenever something must survive from now on. A command prints a line.
   * If it prints none, its exit with 0 is the promise `exit 0`.
   */
  readonly workload:
    | readonly string[]
    | ((context: StoreContext & { readonly promise: (value: unknown) => void }) => unknown);
  /**
   * Opens the data after a crash, and throws unless it keeps what was promised by then. A command reads those lines from its standard
   * input, and exits with another code than 0. The check may itself be interrupted by a crash, and then runs again.
   */
  readonly check: readonly string[] | ((context: StoreContext & { readonly promised: readonly unknown[] }) => unknown);
}

/** A change of one key. Keys and values are ASCII text, and a key is a valid file name. */
export type KeyValueChange =
  | { readonly type: 'put'; readonly key: string; readonly value: string }
  | { readonly type: 'del'; readonly key: string };

/**
 * An open key-value store. Each method may return a promise. A change is acknowledged when its method has finished. Up to three changes
 * of different keys run concurrently.
 */
export interface KeyValueStore {
  /** Returns the value as a string or a Buffer; undefined or null if there is none. */
  get(key: string): unknown;
  /** Sets or overwrites a key. */
  put(key: string, value: string): unknown;
  /** Deletes a key. Without it, the workload deletes none. */
  del?(key: string): unknown;
  /** Applies all of the changes or none. No key occurs twice. */
  batch?(changes: KeyValueChange[]): unknown;
  /** Closes the store. */
  close?(): unknown;
}

/** The default export of a key-value store's module. Varve supplies the workload and the check. */
export interface KeyValueTarget extends Pick<WorkloadTarget, 'settings' | 'prepare'> {
  /** Opens the store, and creates or recovers it if necessary. */
  open(context: StoreContext): KeyValueStore | Promise<KeyValueStore>;
}

/** The default export of a module whose key-value store is a program, which speaks lines of JSON on its standard input and output. */
export interface KeyValueCommandTarget extends Omit<KeyValueTarget, 'open'> {
  /** The program and its arguments. It runs in the module's directory, and opens, creates or recovers the store as it starts. */
  readonly open: readonly string[];
}
