/**
 * The store host of messages, which is also the first part of their offset ids. RocketMQ's tools count a message as consumed only if its
 * store host is the address of its broker in the cluster's list, and they ask whichever node for either. So every node names the same
 * one for both: the first of `clusterBrokers`.
 *
 * The field holds an IP address. Until an advertised name has been resolved, a node names the address at which the client reached it.
 */
import { isIPv4 } from 'node:net';
import type { Address } from '../../../main.js';
import { encodeHost } from '../protocol/message.js';
import type { Broker } from './broker.js';
import type { Client } from './client.js';
import { clusterBrokers } from './name-server.js';

interface StoreHost {
  /** The cluster's view in which the address was last chosen. */
  view: object;
  readonly address: Address;
  bytes: Buffer | undefined;
  resolved?: Promise<void>;
}

export class StoreHosts {
  readonly #broker: Broker;
  readonly #byListener = new Map<string, StoreHost>();

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  of(client: Client): Buffer {
    return this.#current(client).bytes ?? client.localHost;
  }

  /** Like `of`, but waits for a name that is being resolved. */
  async resolvedFor(client: Client): Promise<Buffer> {
    await this.#current(client).resolved;
    return this.of(client);
  }

  #current(client: Client): StoreHost {
    const { view } = this.#broker.node.cluster;
    const { listener, local } = client.transport;
    const known = this.#byListener.get(listener);
    if (known?.view === view) return known;
    const { address } = clusterBrokers(this.#broker, client)[0]!;
    const isSame = known?.address.host === address.host && known.address.port === address.port;
    const host: StoreHost = isSame ? known : { view, address, bytes: undefined };
    host.view = view;
    this.#byListener.set(listener, host);
    if (isIp(address.host)) host.bytes = encodeHost(address);
    // A name is looked up again in each view, since a node may return with another address. A simulated network has no IP addresses.
    else if (isIp(local.host)) host.resolved = this.#resolve(host);
    return host;
  }

  /** Prefers IPv4, as Java does. A failed lookup keeps the last address. */
  async #resolve(host: StoreHost): Promise<void> {
    const found = await this.#broker.node.resolveHost(host.address.host);
    const ip = found.find((each) => isIPv4(each)) ?? found[0];
    if (ip !== undefined) host.bytes = encodeHost({ host: ip, port: host.address.port });
  }
}

const isIp = (host: string): boolean => isIPv4(host) || host.includes(':');
