/** A broker's life cycle on a node: check its state machines, listen, open its state in the background, and close with the node. */
import { MAX_TIMER_MS } from '../concurrency/timer-limit.js';
import { asError } from '../diagnostics/callback-errors.js';
import { type Address, type Node, retry, sleep, VarveError } from '../main.js';
import { checkInteger } from '../errors/arguments.js';
import type { Protocol } from './connection.js';
import { BrokerListener, type ListenerOptions } from './listener.js';

/** How long closing waits by default for `BrokerService.finish`, which may need a quorum. The rest is cleaned up when the node's sessions end. */
const FINISH_MS = 2000;

/** A broker's open port. */
export interface RunningListener {
  /** The port that the listener is bound to. */
  readonly port: number;
  /** The address that the node advertises, and that clients are told to connect to. */
  readonly address: Address;
  /**
   * Closes the listener's connections, releases what they held, and leaves the node running. The listener also closes when the node
   * stops. Idempotent.
   */
  close(): Promise<void>;
}

/** A broker, as `startListener` runs it. */
export interface BrokerService<State> {
  readonly protocol: Protocol;
  /** The state machines that the broker needs, under the name of their export: `{ amqpMachines }`. */
  readonly needs?: Readonly<Record<string, object>>;
  /** Runs before the port is opened. */
  prepare?(): Promise<void>;
  /** Opens the broker's state once the port is open, and is retried while it fails with a transient error. */
  open?(address: Address): Promise<State>;
  /** The event that reports a failure of `open`. Default: `NAME-unavailable`. */
  readonly unavailableEvent?: string;
  /** Cleans up after the connections have closed, or after a failed start, in which case `opened` is undefined. */
  finish?(opened: Promise<State> | undefined): Promise<unknown> | undefined;
  /** How long closing waits for `finish`. Default 2,000. */
  readonly finishMs?: number;
}

/**
 * Opens a broker's port on a node, and advertises it. `opened` resolves with the result of the service's `open`.
 * @throws VarveError INVALID_ARGUMENT, INVALID_CONFIG
 */
export async function startListener<State = void>(
  node: Node,
  options: ListenerOptions,
  service: BrokerService<State>,
): Promise<{ listener: RunningListener; opened: Promise<State> }> {
  const { protocol, unavailableEvent = `${protocol.name}-unavailable`, finishMs = FINISH_MS } = service;
  checkInteger('finishMs', finishMs, 0, MAX_TIMER_MS);
  const { environment } = node;
  let server: BrokerListener;
  try {
    for (const [name, machines] of Object.entries(service.needs ?? {})) {
      if (Object.keys(machines).every((kind) => kind in node.options.machines)) continue;
      throw new VarveError('INVALID_ARGUMENT', `the ${protocol.name} listener needs Node.start({ machines: ${name} })`);
    }
    await service.prepare?.();
    server = await BrokerListener.open(node, protocol, options);
  } catch (error) {
    await service.finish?.(undefined);
    throw error;
  }
  const { port, address } = server;
  const reported = new Set<string>(['CLOSED', 'TIMEOUT']);
  const report = (event: string, thrown: unknown): void => {
    const { code, message, stack } = asError(thrown) as VarveError;
    const details = thrown instanceof VarveError ? { message } : { message, stack };
    if (!reported.has(code)) node.options.onEvent({ level: 'error', event, details });
    reported.add(code);
  };
  let problems: string[] = [];
  const removeCheck = node.addReadinessCheck(() => ({ warnings: problems }));
  const unavailable = (error: VarveError): void => {
    if (error.code !== 'CLOSED') problems = [`the ${protocol.name} listener cannot open its state: ${error.message}`];
    report(unavailableEvent, error);
  };
  const when = (error: VarveError): boolean => {
    if (!error.retriable) unavailable(error);
    return !['CLOSED', 'INVALID_CONFIG', 'INVALID_ARGUMENT'].includes(error.code);
  };
  const stop = new AbortController();
  const opened = retry(environment, { when, signal: stop.signal }, async () => service.open?.(address) as State);
  opened.then(removeCheck, unavailable);
  const finish = async (): Promise<void> => {
    removeCheck();
    stop.abort(new VarveError('CLOSED', `the ${protocol.name} listener is closed`));
    await server.close();
    const timer = new AbortController();
    const finished = Promise.resolve(service.finish?.(opened));
    await Promise.race([finished, sleep(environment, finishMs, timer.signal)]).finally(() => timer.abort());
    // If `finish` has timed out, nothing awaits it any more, so a later failure must be caught here.
    finished.catch((error: unknown) => error instanceof VarveError || report(`${protocol.name}-close-failed`, error));
  };
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => (closing ??= finish());
  node.stopped.then(close).catch((error) => report(`${protocol.name}-close-failed`, error));
  return { listener: { port, address, close }, opened };
}
