/**
 * A node whose memory or network card flips bits in what it sends. Its peers accept no corrupted frame: they close the
 * connection, and nothing else is affected.
 */
import { expect, test } from 'vitest';
import type { ByteStream, Transport } from '../../src/rpc/transport.js';
import { batchOf, eventually, sleep, startCluster, type TestClient, until } from '../cluster/harness.js';
import { SimulatedHost } from '../cluster/simulated-host.js';
import { sized } from '../size.js';

/** Flips one bit in some of the writes. */
class FlippingTransport implements Transport {
  flips = 0;
  isSick = false;
  #state = 4711;
  readonly #inner = SimulatedHost.current!.startProcess().transport;

  connect: Transport['connect'] = (...how) => this.#sicken(this.#inner.connect(...how));

  listen: Transport['listen'] = (options) =>
    this.#inner.listen({ ...options, onStream: (stream) => options.onStream(this.#sicken(stream)) });

  #below(limit: number): number {
    this.#state = (Math.imul(this.#state, 1103515245) + 12345) & 0x7fffffff;
    return (this.#state >>> 8) % limit;
  }

  #sicken(stream: ByteStream): ByteStream {
    const write = stream.write.bind(stream);
    stream.write = (bytes, done) => {
      if (!this.isSick || this.#below(20) > 0) return write(bytes, done);
      const sick = Buffer.from(bytes);
      sick[this.#below(sick.length)]! ^= 1 << this.#below(8);
      this.flips++;
      return write(sick, done);
    };
    return stream;
  }
}

test('bit flips between nodes close connections, but lose no record', async () => {
  SimulatedHost.start();
  const sick = new FlippingTransport();
  const timeouts = { heartbeatMs: 200, electionMs: 1000 };
  const cluster = await startCluster(3, timeouts, (id) => (id === 3 ? { transport: sick } : {}));
  const node3 = cluster.node(3);
  await cluster.leader();
  await cluster.settled();

  const isConnected = () => node3.status().peers.every(({ control, data }) => control && data);
  sick.isSick = true;
  const values: string[] = [];
  let client: TestClient | undefined;
  for (let i = 0; sick.flips < sized(12, 25); i++) {
    // Without its connections node 3 writes little, so records would bring no flips.
    if (!isConnected()) await sleep(50);
    const value = `${i}`;
    // When node 3 leads, the client's connection is corrupted too, including its handshake.
    client ??= await cluster.client(await cluster.leader()).catch(() => undefined);
    await client?.produce(batchOf(value)).then(
      () => values.push(value),
      () => {
        client!.connection.destroy();
        client = undefined;
      },
    );
  }
  sick.isSick = false;
  await until('node 3 is connected', isConnected);
  await cluster.settled();
  expect(cluster.events.filter(({ level }) => level === 'error')).toEqual([]);
  let stored: string[] = [];
  await eventually(async () => (stored = await (await cluster.client(await cluster.leader())).readAll()));
  expect(stored).toEqual(expect.arrayContaining(values));
});
