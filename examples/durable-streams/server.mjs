/** A replicated server of the Durable Streams protocol, on table streams. docs/reference/table-streams.md shows how to run it. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { runBroker } from 'varve/broker';
import { Table } from 'varve/table';
import { handlerOf } from './http.mjs';
import { Store } from './store.mjs';

const RETRY_MS = 1000;
const LOOPBACK = ['127.0.0.1', '::1', 'localhost'];

const report = (error) => console.error(error.cause?.message ?? error.message);

/** The cluster may have no majority yet, or lose it. Until the table has opened, requests get 503. */
async function keepRunning(table, store, signal) {
  while (!signal.aborted) {
    try {
      await table.open();
      await store.collectExpired(signal);
    } catch (error) {
      if (!signal.aborted) report(error);
      await sleep(RETRY_MS, undefined, { ref: false });
    }
  }
}

await runBroker({
  name: 'durable',
  settings: { pollMs: { kind: 'duration', help: 'how long a long poll waits for data (default: 20s)' } },

  async start(node, { listen, ...unsupported }, { pollMs = 20_000 }) {
    if (!LOOPBACK.includes(listen.host) || Object.values(unsupported).some((value) => value !== undefined))
      throw new Error('this example has no TLS, logins or limits: listen on loopback, behind a proxy that has them');
    const table = new Table({ node, name: 'durable-streams', valueEncoding: 'json' });
    const store = new Store(table);
    const server = createServer(handlerOf(store, { pollMs, onError: report })).listen(listen.port, listen.host);
    await once(server, 'listening');
    const stop = new AbortController();
    void keepRunning(table, store, stop.signal);
    async function close() {
      stop.abort();
      server.close().closeAllConnections();
      await table.close();
    }
    return { listener: { port: server.address().port, close } };
  },
});
