/**
 * The nodes of the cluster and their addresses, as one node knows them.
 *
 *   peer address         where other nodes connect: the last `add-node` command, else the entry in `peers`. A node whose own
 *                        entry in `peers` has changed sends that command itself.
 *   advertised address   where the clients of one listener connect. Each node publishes its own through the controller. For the
 *                        native listener the default is the peer address. Extra listeners have names like `kafka.external`.
 */
import { isDeepStrictEqual } from 'node:util';
import type { ControllerCommand } from '../../controller/commands.js';
import type { ControllerState } from '../../controller/controller-state.js';
import type { Listeners } from '../../controller/records.js';
import { VarveError } from '../../errors/errors.js';
import { isWildcard, sameAddress } from '../../input/address.js';
import { NATIVE_LISTENER } from '../../rpc/protocol.js';
import { type Address, type PeerOptions, type ResolvedNodeOptions, resolveListeners } from '../node-options.js';

type Options = Pick<ResolvedNodeOptions, 'nodeId' | 'listen' | 'peers' | 'advertise'>;

/** Matches the suffix of a named listener, such as `kafka.external`. */
const NAMED = /\.[a-z][a-z0-9-]{0,31}$/;
const MAX_ADVERTISED = 32;

export class NodeAddresses {
  readonly #state: ControllerState;
  readonly #options: Options;
  readonly #listenPort: () => number;
  #advertised: Listeners;

  constructor(state: ControllerState, options: Options, listenPort: () => number) {
    this.#state = state;
    this.#options = options;
    this.#listenPort = listenPort;
    this.#advertised = options.advertise;
  }

  /** This node's peer address according to its own configuration. */
  get own(): Address {
    const { nodeId, listen, peers } = this.#options;
    const { host, port } = peers.find(({ id }) => id === nodeId)!;
    return { host, port: port === 0 || listen.port === 0 ? this.#listenPort() : port };
  }

  /** All nodes with their peer addresses, this one included, sorted by id. */
  get nodes(): PeerOptions[] {
    const { nodeId, peers } = this.#options;
    const nodes = new Map(peers.map((peer) => [peer.id, peer]));
    for (const [id, address] of this.#state.members) {
      if (address !== null) nodes.set(id, { id, ...address });
      else if (id !== nodeId) nodes.delete(id);
    }
    const { own } = this;
    if (!isWildcard(own.host) || !this.#state.members.get(nodeId)) nodes.set(nodeId, { id: nodeId, ...own });
    return [...nodes.values()].sort((a, b) => a.id - b.id);
  }

  /** The advertised addresses of one of `nodes`, by listener name. The native listener is always among them. */
  listenersOf({ id, host, port }: PeerOptions): Listeners {
    const advertised = id === this.#options.nodeId ? this.#advertised : this.#state.listenersOf(id);
    return { [NATIVE_LISTENER]: { host, port }, ...advertised };
  }

  /** @throws VarveError INVALID_CONFIG */
  advertise(listener: string, address: Address): void {
    const protocol = String(listener).replace(NAMED, '');
    const all = { ...this.#advertised, [listener]: resolveListeners({ [protocol]: address })[protocol]! };
    if (Object.keys(all).length > MAX_ADVERTISED)
      throw new VarveError('INVALID_CONFIG', `advertise: more than ${MAX_ADVERTISED} listeners`);
    this.#advertised = all;
  }

  /** The command that publishes this node's changed peer address, if any. It must precede the node's registration. */
  moveCommand(): ControllerCommand | undefined {
    const { nodeId } = this.#options;
    const { own } = this;
    const registered = this.#state.nodes.find(({ id }) => id === nodeId);
    if (registered === undefined || sameAddress(registered, own) || isWildcard(own.host)) return undefined;
    return { type: 'add-node', node: nodeId, ...own };
  }

  /** The command that publishes this node's advertised addresses; undefined if the controller already has them. */
  advertiseCommand(): ControllerCommand | undefined {
    const { nodeId } = this.#options;
    const listeners = { ...this.#advertised };
    if (isDeepStrictEqual(this.#state.listenersOf(nodeId), listeners)) return undefined;
    return { type: 'advertise', node: nodeId, listeners };
  }
}
