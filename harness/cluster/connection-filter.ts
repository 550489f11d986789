/**
 * Isolates another system's server by dropping the packets of its TCP connections to its peers. The proxy cannot do
 * this: it cannot parse their handshakes, and the nodes share one address. This changes the firewall, so use it only
 * in a private network namespace.
 */
import { execFileSync } from 'node:child_process';
import { findProgram } from '../programs.js';
import type { ServerProcess } from '../server-process.js';
import type { Isolation } from './cluster-network.js';

const TABLE = 'inet varve';

function run(program: string, args: readonly string[], input = ''): string {
  return execFileSync(findProgram(program) ?? program, args, { input, encoding: 'utf8', stdio: 'pipe' });
}

/**
 * @param sockets the output of `ss -Htnp state established`
 * @returns the ports of each connection between a process of `ours` and one of `theirs`
 */
export function connectionsBetween(
  sockets: string,
  ours: readonly number[],
  theirs: readonly number[],
): [number, number][] {
  const all = [...sockets.matchAll(/:(\d+) +\S+:(\d+) +users:.*?pid=(\d+)/g)].map(
    (match) => match.slice(1).map(Number) as [local: number, remote: number, pid: number],
  );
  return all
    .filter(([_near, _far, pid]) => ours.includes(pid))
    .filter(([near, far]) =>
      all.some(([local, remote, pid]) => local === far && remote === near && theirs.includes(pid)),
    )
    .map(([near, far]) => [near, far]);
}

function setRules(rules: readonly string[]): void {
  const chain = ['chain input { type filter hook input priority 0', ...rules, '}'];
  run('nft', ['-f', '-'], [`table ${TABLE}`, `delete table ${TABLE}`, `table ${TABLE} {`, ...chain, '}\n'].join('\n'));
}

/**
 * @throws Error if the server has no connection to one of the others, or the firewall cannot be set.
 * The returned `reset` throws if no packet was dropped.
 */
export function isolate(server: ServerProcess, servers: readonly ServerProcess[]): Isolation {
  const sockets = run('ss', ['-Htnp', 'state', 'established']);
  const pairs = servers.flatMap((other) => {
    if (other === server) return [];
    const found = connectionsBetween(sockets, server.pids, other.pids);
    if (found.length === 0) throw new Error(`${server.name} has no connection to ${other.name}`);
    return found.flatMap(([near, far]) => [`${near} . ${far}`, `${far} . ${near}`]);
  });
  const match = `tcp sport . tcp dport { ${pairs.join(', ')} }`;
  setRules([`${match} counter drop`]);
  return {
    reset() {
      const hasDropped = /packets [1-9]/.test(run('nft', ['list', 'table', TABLE]));
      setRules(['tcp flags & rst == rst accept', `${match} reject with tcp reset`]);
      if (!hasDropped) throw new Error('the firewall dropped no packet between the leader and its followers');
    },
    heal: () => setRules([]),
  };
}
