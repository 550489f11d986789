/** Starts a test cluster in this thread, and gives it the methods and addresses that tests see. */
import { definedLoginOf } from '../declarations/apply.js';
import { clientUrl } from '../declarations/client-urls.js';
import { formatAddress } from '../input/address.js';
import { type Address, VarveError } from '../main.js';
import { advanceTime } from './advance-time.js';
import { Contents } from './contents.js';
import { leaderOf, moveLeader } from './leaders.js';
import { LOOPBACK, resolveOptions } from './options.js';
import { purge, reset } from './reset.js';
import { TestCluster } from './test-cluster.js';
import type { TestNode } from './test-node.js';
import type { BrokerControls, BrokerOptions, Endpoint } from './types.js';

export type Controls = Omit<BrokerControls, typeof Symbol.asyncDispose>;

/** @param temporary the directory to use without a `dataDirectory` */
export async function startCluster(options: BrokerOptions, temporary: string | undefined): Promise<TestCluster> {
  return TestCluster.start(resolveOptions(options, temporary));
}

export function controlsOf(cluster: TestCluster): Controls {
  const contents = new Contents(cluster);
  const fault = (run: (node: TestNode) => void | Promise<void>) => {
    return (id = 1): Promise<void> => cluster.change(() => run(cluster.nodeOf(id)));
  };
  return {
    reset: () => cluster.change(() => reset(cluster)),
    purge: () => cluster.change(() => purge(cluster)),
    readTopic: async (...args) => contents.readTopic(...args),
    readQueue: async (...args) => contents.readQueue(...args),
    queueCounts: (...args) => contents.queueCounts(...args),
    lag: (...args) => contents.lag(...args),
    waitUntilDrained: async (...args) => contents.waitUntilDrained(...args),
    waitUntilConsumed: async (...args) => contents.waitUntilConsumed(...args),
    advanceTime: (duration) => cluster.change(() => advanceTime(cluster, duration)),
    kill: fault((node) => {
      refuseTls(cluster, 'kill');
      return node.kill();
    }),
    restart: fault((node) => {
      refuseTls(cluster, 'restart');
      return cluster.restart(node);
    }),
    freeze: fault(({ host }) => {
      refuseTls(cluster, 'freeze');
      host.freeze();
    }),
    isolate: fault(({ host }) => {
      if (cluster.nodes.length === 1) throw new VarveError('NOT_ENOUGH_NODES', 'isolate() needs nodes: 3');
      host.isolate();
    }),
    heal: () => cluster.change(() => cluster.heal()),
    dropConnections: (id) =>
      cluster.change(() => {
        refuseTls(cluster, 'dropConnections');
        for (const { host } of id === undefined ? cluster.nodes : [cluster.nodeOf(id)]) host.dropClients();
      }),
    leaderOf: (target) => leaderOf(cluster, target),
    moveLeader: (target, to) => cluster.change(() => moveLeader(cluster, target, to)),
    close: () => cluster.close(),
  };
}

/** The cluster's endpoints, by listener name. */
export function endpointsOf({ nodes, options }: TestCluster): Record<string, Endpoint> {
  const native = nodes.map(({ host }) => ({ host: LOOPBACK, port: host.nodePort }));
  const endpoints: Record<string, Endpoint> = { varve: endpoint(native, (some) => some.map(formatAddress).join(',')) };
  for (const [name, { users = {}, tls, requireLogin }] of options.listeners) {
    const [user, password] = Object.entries(users)[0] ?? [];
    const defined = name === 'amqp' && requireLogin ? definedLoginOf(options.plan) : undefined;
    const login = user === undefined ? defined : { user, password: password! };
    const addresses = nodes.map(({ listeners }) => listeners.get(name)!.address);
    endpoints[name] = endpoint(addresses, (some) => withScheme(clientUrl(name, some, login), Boolean(tls)));
  }
  return endpoints;
}

function endpoint(addresses: readonly Address[], urlOf: (some: readonly Address[]) => string): Endpoint {
  const urls = addresses.map((address) => urlOf([address]));
  return { url: urlOf(addresses), urls, brokers: addresses.map(formatAddress), ...addresses[0]! };
}

function withScheme(url: string, hasTls: boolean): string {
  const secure: Record<string, string> = { amqp: 'amqps', tcp: 'ssl', stomp: 'stomp+ssl', mqtt: 'mqtts' };
  return hasTls ? url.replace(/\b(amqp|tcp|stomp|mqtt)(?=:\/\/)/g, (scheme) => secure[scheme]!) : url;
}

/** Rejects fault injection with TLS: a TLS listener opens its own port, so `NodeHost` cannot control its sockets. */
function refuseTls({ options }: TestCluster, method: string): void {
  for (const [name, { tls }] of options.listeners) {
    if (tls) throw new VarveError('INVALID_ARGUMENT', `${method}() does not work with TLS: start ${name} without it`);
  }
}
