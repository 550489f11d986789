/** `startBroker`: a handle in the test's thread for a cluster in the worker thread. */
import { fileURLToPath } from 'node:url';
import { optionsAtCall } from '../system/options-at-call.js';
import { VarveError } from '../errors/errors.js';
import { BrokerThread } from './broker-thread.js';
import { LISTENER_NAMES } from './listeners.js';
import { makeTemporaryDirectory, type TemporaryDirectory } from './temporary-directory.js';
import type { BrokerOptions, TestBroker } from './types.js';
import type { Started } from './worker.js';

/**
 * Starts a broker for a test, and resolves when clients can use it and everything declared exists. It runs in a worker thread, so fake
 * timers, mocks and a blocked event loop do not affect it. It does not keep the process alive, and its data goes when that exits.
 * @throws VarveError INVALID_ARGUMENT; INVALID_CONFIG for a declaration, a listener's option or a port in use
 */
export async function startBroker(options: BrokerOptions = {}): Promise<TestBroker> {
  if (typeof options !== 'object' || options === null || Array.isArray(options))
    throw new VarveError('INVALID_ARGUMENT', 'options: give an object, such as { kafka: true }');
  const { onEvent, ...sent } = optionsAtCall(options);
  if (onEvent !== undefined && typeof onEvent !== 'function')
    throw new VarveError('INVALID_ARGUMENT', 'invalid onEvent: expected a function');
  // A URL cannot be sent to a thread.
  const { href } = (sent.definitions ?? {}) as Partial<URL>;
  if (href !== undefined) sent.definitions = href.startsWith('file:') ? fileURLToPath(href) : href;
  const directory = sent.dataDirectory === undefined ? makeTemporaryDirectory() : undefined;
  const thread = BrokerThread.shared;
  const id = thread.add(onEvent);
  try {
    const started = await thread.call<Started>(id, 'start', [sent, directory?.path, onEvent !== undefined]);
    return handleOf(thread, id, started, directory);
  } catch (error) {
    thread.remove(id);
    await directory?.remove();
    throw error;
  }
}

function handleOf(thread: BrokerThread, id: number, started: Started, directory?: TemporaryDirectory): TestBroker {
  const { endpoints, methods, skipped, warnings } = started;
  let closed: Promise<void> | undefined;
  const close = (): Promise<void> =>
    (closed ??= thread.call<void>(id, 'close', []).finally(() => {
      thread.remove(id);
      return directory?.remove();
    }));
  const calls = methods.map((method) => {
    const call = async (...args: unknown[]): Promise<unknown> => {
      if (closed !== undefined) throw new VarveError('CLOSED', 'the test broker is closed');
      return await thread.call(id, method, args);
    };
    return [method, call];
  });
  const broker = { ...endpoints, skipped, warnings, ...Object.fromEntries(calls), close, [Symbol.asyncDispose]: close };
  for (const name of LISTENER_NAMES.filter((each) => !(each in endpoints))) {
    const get = (): never => {
      throw new VarveError('INVALID_ARGUMENT', `this broker has no ${name} listener: start it with { ${name}: true }`);
    };
    Object.defineProperty(broker, name, { get });
  }
  return broker;
}
