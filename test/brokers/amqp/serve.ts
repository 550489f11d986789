import { onTestFinished } from 'vitest';
import { listenAmqp } from '../../../src/exports/amqp.js';
import { Session } from '../../clients/amqp/amqplib/session.mjs';
import { RawClient } from '../../clients/amqp/raw-client.mjs';

/** Returns a client with channel 1 open, which is closed when the test ends. */
export async function openRaw(address: string): Promise<RawClient> {
  const client = await RawClient.connect(address);
  onTestFinished(() => void client.socket.destroy());
  await client.open({ tune: { frameMax: 131_072, channelMax: 2047 } });
  return client;
}

/** Opens a listener, which is closed when the test ends. Without `users` it admits everybody. */
export async function serveOn(node, options = {}) {
  const listener = await listenAmqp(node, { allowAnonymous: options.users === undefined, ...options });
  onTestFinished(() => listener.close());
  const address = `127.0.0.1:${listener.port}`;
  return { listener, session: new Session([address], ''), raw: () => openRaw(address) };
}
