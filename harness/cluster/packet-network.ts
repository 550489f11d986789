/**
 * A network between real processes whose links are cut by dropping packets. TCP retransmits with backoff, and neither side is
 * notified.
 *
 *   node 1 ── 198.18.a.6 ──┐
 *   node 2 ── 198.18.a.10 ─┼── a namespace that routes, and drops what is cut (nftables)
 *   clients ─ 198.18.a.2 ──┘
 *
 * Each node lives in a network namespace of its own, with one link to the router. The addresses are those for benchmarks (RFC
 * 2544), 64 for each run; the host gets only the clients' address and a route, both removed after the run.
 *
 * Needs root, `ip`, `nft` and `nsenter`: `whyNoPackets` says what is missing.
 */
import { spawnSync } from 'node:child_process';
import { VarveError } from '../../src/errors/errors.js';
import { CLIENTS, type ClusterNetwork, type Conditions, type Direction, type NodePlace } from './cluster-network.js';

const NET = (198 << 24) | (18 << 16);
/** The size of a network's address block: sixteen links of four addresses each. */
const BLOCK = 64;
const BLOCKS = 2048;
const LINK = 4;
const ROUTER = 1;
const END = 2;
const FILTER = `
table ip faults {
  set cut { type ipv4_addr . ipv4_addr; }
  chain forward { type filter hook forward priority 0; ip saddr . ip daddr @cut counter drop; }
}
`;
let runs = 0;

/**
 * A network namespace for each node, and a packet filter between them that drops the packets of cut links. Start
 * programs with the `command` of their entry in `places`, and call `close` when done. Needs root on Linux, iproute2
 * and nftables: `whyNoPackets` reports what is missing.
 */
export class PacketNetwork implements ClusterNetwork {
  readonly places: readonly NodePlace[];
  readonly #name: string;
  readonly #first: number;
  readonly #nodes: number;
  /** The number of active faults that cut each direction, keyed by "from>to". */
  readonly #cuts = new Map<string, number>();

  /** @param ports the nodes' ports, in the order of node ids from 1 @throws Error if a command that sets up the network fails */
  constructor(ports: readonly number[]) {
    const run = (process.pid + 499 * runs++) % BLOCKS;
    this.#name = `varve-${process.pid}-${runs}`;
    this.#first = NET + run * BLOCK;
    this.#nodes = ports.length;
    this.places = ports.map((port, i) => {
      const host = this.#address(i + 1, END);
      return {
        host,
        port,
        broker: `${host}:${port}`,
        command: (program, args) => inside(this.#space(i + 1), program, args),
      };
    });
    try {
      this.#build();
    } catch (error) {
      this.close();
      throw error;
    }
  }

  impose(directions: readonly Direction[], { isCut = false }: Conditions): () => void {
    if (!isCut)
      throw new VarveError('INVALID_ARGUMENT', 'packets are dropped or let through: nothing can be made slow here');
    const keys = directions.map(([from, to]) => `${from}>${to}`);
    this.#add(keys, 1);
    return () => this.#add(keys, -1);
  }

  /** How many packets the cuts have dropped so far. */
  get dropped(): number {
    const rules = run(...inside(this.#space(CLIENTS), 'nft', ['list', 'table', 'ip', 'faults']));
    return Number(/counter packets (\d+)/.exec(rules)![1]);
  }

  reset(): void {
    throw new VarveError('INVALID_ARGUMENT', 'connections cannot be reset by a filter of packets');
  }

  /** Removes the namespaces and their links. */
  close(): void {
    // Deleting a namespace also deletes both ends of its links.
    for (let id = CLIENTS; id <= this.#nodes; id++) spawnSync('ip', ['netns', 'delete', this.#space(id)]);
  }

  /** The name of a node's namespace. For CLIENTS it is the router's, since clients stay in this process's namespace. */
  #space(id: number): string {
    return `${this.#name}-${id}`;
  }

  #address(id: number, end: number): string {
    const number = this.#first + id * LINK + end;
    return dotted(number);
  }

  #build(): void {
    const router = this.#space(CLIENTS);
    const ids = Array.from({ length: this.#nodes }, (_, i) => i + 1);
    const spaces = [router, ...ids.map((id) => this.#space(id))];
    const here = `vt${process.pid}-${runs}`;
    run(
      'ip',
      ['-batch', '-'],
      [
        ...spaces.map((space) => `netns add ${space}`),
        `link add ${here} type veth peer name clients netns ${router}`,
        `addr add ${this.#address(CLIENTS, END)}/30 dev ${here}`,
        `link set ${here} up`,
        ...ids.map((id) => `link add uplink netns ${this.#space(id)} type veth peer name node${id} netns ${router}`),
      ],
    );
    run(
      'ip',
      ['-n', router, '-batch', '-'],
      [
        `addr add ${this.#address(CLIENTS, ROUTER)}/30 dev clients`,
        'link set clients up',
        ...ids.flatMap((id) => [`addr add ${this.#address(id, ROUTER)}/30 dev node${id}`, `link set node${id} up`]),
      ],
    );
    for (const id of ids) {
      run(
        'ip',
        ['-n', this.#space(id), '-batch', '-'],
        [
          `addr add ${this.#address(id, END)}/30 dev uplink`,
          'link set lo up',
          'link set uplink up',
          `route add default via ${this.#address(id, ROUTER)}`,
        ],
      );
    }
    run(...inside(router, 'sh', ['-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward']));
    run(...inside(router, 'nft', ['-f', '-']), [FILTER]);
    const block = dotted(this.#first);
    run('ip', ['route', 'add', `${block}/26`, 'via', this.#address(CLIENTS, ROUTER)]);
  }

  #add(keys: readonly string[], count: number): void {
    for (const key of keys) this.#cuts.set(key, (this.#cuts.get(key) ?? 0) + count);
    const cut = [...this.#cuts].filter(([, times]) => times > 0).map(([key]) => key.split('>').map(Number));
    const pairs = cut.map(([from, to]) => `${this.#address(from!, END)} . ${this.#address(to!, END)}`);
    run(...inside(this.#space(CLIENTS), 'nft', ['-f', '-']), [
      'flush set ip faults cut',
      ...(pairs.length === 0 ? [] : [`add element ip faults cut { ${pairs.join(', ')} }`]),
    ]);
  }
}

function dotted(address: number): string {
  return [24, 16, 8, 0].map((bits) => (address >>> bits) & 255).join('.');
}

function inside(space: string, program: string, args: readonly string[]): [program: string, args: string[]] {
  return ['nsenter', [`--net=/run/netns/${space}`, program, ...args]];
}

function run(program: string, args: readonly string[], input: readonly string[] = []): string {
  const { status, stdout, stderr, error } = spawnSync(program, args, {
    input: `${input.join('\n')}\n`,
    encoding: 'utf8',
  });
  if (status !== 0) throw new Error(`${program} ${args.join(' ')}: ${error?.message ?? stderr.trim()}`);
  return stdout;
}

/** Tries to create a `PacketNetwork`. @returns why that fails on this machine, or undefined */
export function whyNoPackets(): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'only root on Linux can make network namespaces';
  try {
    const network = new PacketNetwork([1]);
    try {
      network.impose([[1, CLIENTS]], { isCut: true })();
    } finally {
      network.close();
    }
    return undefined;
  } catch (error) {
    return `network namespaces do not work here: ${(error as Error).message}`;
  }
}
