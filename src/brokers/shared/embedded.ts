/** A one-node cluster with one listener, in this process. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Address, Node, type NodeOptions } from '../../main.js';

interface Listener {
  readonly port: number;
  readonly address: Address;
  close(): Promise<void>;
}

/**
 * @param dataDirectory undefined: a temporary one, which `close` removes
 * @param whenReady resolves when clients can be served
 */
export async function startEmbedded(
  dataDirectory: string | undefined,
  machines: NonNullable<NodeOptions['machines']>,
  listen: (node: Node) => Promise<Listener>,
  whenReady: (node: Node) => Promise<unknown>,
): Promise<Listener & { readonly node: Node; readonly hostAndPort: string }> {
  const directory = dataDirectory ?? (await mkdtemp(join(tmpdir(), 'varve-broker-')));
  let node: Node | undefined;
  let listener: Listener | undefined;
  const close = async (): Promise<void> => {
    try {
      await listener?.close();
      await node?.close();
    } finally {
      if (dataDirectory === undefined) await rm(directory, { recursive: true, force: true });
    }
  };
  try {
    node = await Node.start({
      nodeId: 1,
      clusterId: 'varve',
      dataDirectory: directory,
      listen: { host: '127.0.0.1', port: 0 },
      formatIfMissing: true,
      machines,
    });
    listener = await listen(node);
    await whenReady(node);
  } catch (error) {
    await close();
    throw error;
  }
  const { port, address } = listener;
  const host = address.host.includes(':') ? `[${address.host}]` : address.host;
  return { node, port, address, hostAndPort: `${host}:${address.port}`, close };
}
