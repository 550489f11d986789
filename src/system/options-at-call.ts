/**
 * Copies the options of an asynchronous API call before its first `await`. Otherwise the caller could change them, or the working
 * directory, while the call is still importing its modules. Nothing is validated here: invalid options are left for the call's own checks.
 */
import { isAbsolute, resolve } from 'node:path';

/** The options that name files. They are looked for only at the top and in `GROUPS_OF_PATHS`, since other objects may be users' data. */
const PATHS: ReadonlySet<string> = new Set([
  ...['dataDirectory', 'directory', 'definitions', 'accessFile', 'usersFile'],
  ...['certFile', 'keyFile', 'caFile', 'jwksFile', 'jwksTokenFile'],
]);
const GROUPS_OF_PATHS: ReadonlySet<string> = new Set(['tls', 'tokens']);
/** The options that are not copied. The caller implements these objects, and a copy would not share their state. */
const SHARED: ReadonlySet<string> = new Set(['objectStore', 'machines']);
/** Values that are nested more deeply are not copied, so that a cyclic object cannot cause endless recursion. */
const MAX_DEPTH = 8;
const URL_SCHEME = /^\s*[a-z][a-z\d+]+:\/\//i;

/** Copies the options with their arrays and plain objects, and makes their paths absolute. */
export function optionsAtCall<Options>(options: Options): Options {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) return options;
  const fixed = ([name, value]: [string, unknown]): [string, unknown] => {
    if (SHARED.has(name)) return [name, value];
    if (GROUPS_OF_PATHS.has(name) && isPlain(value)) return [name, optionsAtCall(value)];
    return [name, PATHS.has(name) && typeof value === 'string' ? pathAtCall(value) : copyOf(value, 1)];
  };
  return Object.fromEntries(Object.entries(options).map(fixed)) as Options;
}

/** Makes a relative path absolute, and leaves a URL as it is. */
export function pathAtCall(path: string): string {
  return typeof path !== 'string' || path === '' || isAbsolute(path) || URL_SCHEME.test(path) ? path : resolve(path);
}

function copyOf(value: unknown, depth: number): unknown {
  if (depth > MAX_DEPTH || !(Array.isArray(value) || isPlain(value))) return value;
  const copy = Array.isArray(value)
    ? value.map((each) => copyOf(each, depth + 1))
    : Object.fromEntries(Object.entries(value).map(([name, each]) => [name, copyOf(each, depth + 1)]));
  return Object.isFrozen(value) ? Object.freeze(copy) : copy;
}

/** The prototype is not compared with `Object.prototype`, since Jest gives each test file its own. */
export function isPlain(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  return (
    Object.getPrototypeOf(value)?.constructor?.name === 'Object' &&
    Object.getPrototypeOf(Object.getPrototypeOf(value)) === null
  );
}
