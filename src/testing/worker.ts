/** The worker thread that runs the clusters of `startBroker`. It answers each request once. */
import { parentPort } from 'node:worker_threads';
import type { NodeEvent } from '../diagnostics/node-event.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { type Controls, controlsOf, endpointsOf, startCluster } from './controls.js';
import type { BrokerOptions, Endpoint } from './types.js';

export interface Request {
  readonly id: number;
  readonly broker: number;
  readonly method: 'start' | keyof Controls;
  readonly args: readonly unknown[];
}

export type Reply =
  | { readonly id: number; readonly value: unknown }
  | { readonly id: number; readonly error: { readonly code: ErrorCode; readonly message: string } }
  | { readonly broker: number; readonly event: NodeEvent };

/** The worker's reply to a 'start' request. */
export interface Started {
  readonly endpoints: Record<string, Endpoint>;
  readonly methods: (keyof Controls)[];
  readonly skipped: string[];
  readonly warnings: string[];
}

const brokers = new Map<number, Controls>();
const post = (reply: Reply): void => parentPort!.postMessage(reply);

async function start(broker: number, options: BrokerOptions, temporary?: string, hasLog?: boolean): Promise<Started> {
  const onEvent = (event: NodeEvent): void => post({ broker, event });
  const cluster = await startCluster(hasLog ? { ...options, onEvent } : options, temporary);
  const controls = controlsOf(cluster);
  brokers.set(broker, controls);
  const methods = Object.keys(controls) as (keyof Controls)[];
  const { skipped, warnings } = cluster.options.plan;
  return { endpoints: endpointsOf(cluster), methods, skipped, warnings };
}

async function serve({ broker, method, args }: Request): Promise<unknown> {
  if (method === 'start') return start(broker, ...(args as [BrokerOptions]));
  const call = brokers.get(broker)![method] as (...args: unknown[]) => Promise<unknown>;
  if (method === 'close') brokers.delete(broker);
  return call(...args);
}

parentPort!.on('message', (request: Request) => {
  serve(request).then(
    (value) => post({ id: request.id, value }),
    (error: Error) => {
      const { code, message } =
        error instanceof VarveError ? error : new VarveError('INVARIANT_BROKEN', `${error.stack}`);
      post({ id: request.id, error: { code, message } });
    },
  );
});
