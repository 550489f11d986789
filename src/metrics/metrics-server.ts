/**
 * The HTTP port for monitoring a node:
 *
 *   /metrics   for Prometheus
 *   /healthz   200 while the process answers
 *   /readyz    200 when the node is ready, else 503 with the reasons
 *   /can-stop  200 when every partition keeps working without the node, else 503 with the reasons
 *
 * It has no TLS or authentication, and exposes figures and the names of topics and consumer groups, no records.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Address } from '../cluster/node-options.js';
import type { Node } from '../cluster/node/node.js';
import { checkStop } from '../cluster/node/stop-check.js';
import { VarveError } from '../errors/errors.js';
import { NodeMetrics } from './node-metrics.js';
import { readinessOf } from './readiness.js';

const MAX_CONNECTIONS = 64;

/** Serves `/metrics`, `/healthz` and `/readyz`, without TLS or logins, for a program that calls `Node.start` instead of `runBroker`. */
export class MetricsServer {
  readonly #server: Server;
  readonly #metrics: NodeMetrics;

  private constructor(server: Server, metrics: NodeMetrics) {
    this.#server = server;
    this.#metrics = metrics;
  }

  /** Starts listening; port 0 picks a free port. @throws VarveError INVALID_CONFIG when the address can't be listened on */
  static async open(node: Node, { host, port }: Address): Promise<MetricsServer> {
    const metrics = new NodeMetrics(node);
    const server = createServer((request, response) => {
      answer(node, metrics, request, response).catch((error: unknown) => {
        response.writeHead(500).end(`${(error as Error).message}\n`);
      });
    });
    server.maxConnections = MAX_CONNECTIONS;
    server.listen({ host, port, exclusive: port === 0 });
    try {
      await once(server, 'listening');
    } catch (cause) {
      metrics.close();
      const { code } = cause as NodeJS.ErrnoException;
      throw new VarveError(
        'INVALID_CONFIG',
        `cannot serve metrics on ${host}:${port} (${code}): choose another address`,
        {
          cause,
        },
      );
    }
    return new MetricsServer(server, metrics);
  }

  /** The port that the server is bound to. */
  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Closes the port and its connections. Call it before closing the node. */
  async close(): Promise<void> {
    this.#metrics.close();
    const closed = once(this.#server, 'close');
    this.#server.close();
    this.#server.closeAllConnections();
    await closed;
  }
}

async function answer(
  node: Node,
  metrics: NodeMetrics,
  { method, url }: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const say = (status: number, value: unknown): void => {
    response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(value)}\n`);
  };
  // Many probes send HEAD.
  if (method !== 'GET' && method !== 'HEAD') return say(405, { error: 'only GET and HEAD are supported' });
  switch (url?.split('?')[0]) {
    case '/metrics': {
      const text = await metrics.text();
      response.writeHead(200, { 'content-type': metrics.contentType }).end(text);
      return;
    }
    case '/healthz':
      return say(200, { healthy: true });
    case '/readyz': {
      const readiness = readinessOf(node.figures());
      return say(readiness.ready ? 200 : 503, readiness);
    }
    case '/can-stop': {
      const query = new URLSearchParams(url.split('?')[1]);
      const ids = [
        ...new Set(query.has('node') ? query.getAll('node').join().split(',') : [String(node.options.nodeId)]),
      ];
      if (!ids.every((id) => node.cluster.view.nodes.some((each) => String(each.id) === id)))
        return say(400, { error: '"node" must be the id of a node of this cluster, or several with commas' });
      const verdict = await checkStop(node, ids.map(Number), { allowOffline: query.get('allow-offline') === 'true' });
      return say(verdict.canStop ? 200 : 503, verdict);
    }
    default:
      return say(404, { error: 'not found; use /metrics, /healthz, /readyz or /can-stop' });
  }
}
