/** `varve torture doctor`: lists the faults that this machine can inject, and how to enable the others. */
import { createServer } from 'node:net';
import Table from 'cli-table3';
import { Command } from 'commander';
import { Cleanup } from '../harness/cleanup.js';
import { PROXY_HOST } from '../harness/cluster/faulty-network.js';
import { whyNoPackets } from '../harness/cluster/packet-network.js';
import { type FileSystem, whyNoPowerCut } from '../harness/power/powered-disk.js';
import { PLAIN } from '../harness/report/table.js';
import { VarveError } from '../src/errors/errors.js';
import { LEVELS, type Level } from './processes/arena.js';
import { whyNoClock } from './processes/injection/faked-clock.js';
import { whyNoTracer } from './processes/injection/tracer.js';
import { FOR_HOSTS, NEMESES, type NemesisName, nemesesOf } from './processes/nemeses.js';

/** Why a fault is unavailable on this machine, and how to fix that. */
export interface Obstacle {
  readonly reason: string;
  readonly remedy: string;
}

export interface Findings {
  /** Why no level on real processes can run here; undefined if they can. */
  readonly network: Obstacle | undefined;
  /** What prevents faults that need a disk for each node, if anything. */
  readonly disks: Obstacle | undefined;
  /** What prevents faults at a system call, if anything. */
  readonly tracer: Obstacle | undefined;
  readonly clocks: Obstacle | undefined;
  /** What prevents `--packets`, if anything. */
  readonly packets: Obstacle | undefined;
}

/** Tries each capability once. Cleans up even when interrupted. */
export async function examine(fileSystem?: FileSystem): Promise<Findings> {
  const [network, disks, tracer] = await Promise.all([whyNoProxy(), whyNoDisks(fileSystem), whyNoTracer()]);
  const clocks = whyNoClock();
  const packets = whyNoPackets();
  return {
    network: network === undefined ? undefined : { reason: network, remedy: `sudo ifconfig lo0 alias ${PROXY_HOST}` },
    disks: disks === undefined ? undefined : { reason: disks, remedy: remedyForDisks() },
    tracer: tracer === undefined ? undefined : { reason: tracer, remedy: 'install strace, and run this as root' },
    clocks: clocks === undefined ? undefined : { reason: clocks, remedy: 'install libfaketime' },
    packets:
      packets === undefined
        ? undefined
        : { reason: packets, remedy: 'install iproute2 and nftables, and run this as root' },
  };
}

function remedyForDisks(): string {
  if (process.platform !== 'linux') return 'run it on Linux, as root';
  if (process.getuid?.() !== 0) return 'sudo env "PATH=$PATH" npx varve torture …';
  return 'install e2fsprogs (xfsprogs, btrfs-progs), util-linux and python3; in a container, use --privileged';
}

async function whyNoDisks(fileSystem?: FileSystem): Promise<string | undefined> {
  const cleanup = new Cleanup();
  try {
    return await cleanup.uninterrupted(whyNoPowerCut(fileSystem, cleanup.folder(), (undo) => cleanup.atEnd(undo)));
  } finally {
    await cleanup.finish();
  }
}

function whyNoProxy(): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error) => resolve(`cannot listen on ${PROXY_HOST}: ${error.message}`));
    server.listen(0, PROXY_HOST, () => server.close(() => resolve(undefined)));
  });
}

export function obstacleTo(nemesis: NemesisName, { network, disks, tracer, clocks }: Findings): Obstacle | undefined {
  const { needsDisks, needsTracer = false, needsClocks = false } = NEMESES[nemesis];
  return (
    network ??
    (needsDisks ? disks : undefined) ??
    (needsTracer ? tracer : undefined) ??
    (needsClocks ? clocks : undefined)
  );
}

/**
 * The faults available on this machine. @throws VarveError UNSUPPORTED_PLATFORM if one of `names` is unavailable, or all faults
 * are
 */
export function possibleOf(level: Level, findings: Findings, names?: readonly NemesisName[]): readonly NemesisName[] {
  const wanted = names ?? nemesesOf(level);
  const possible = wanted.filter((name) => obstacleTo(name, findings) === undefined);
  const missing = wanted.find((name) => !possible.includes(name));
  if (missing === undefined || (names === undefined && possible.length > 0)) return possible;
  const { reason, remedy } = obstacleTo(missing, findings)!;
  throw new VarveError('UNSUPPORTED_PLATFORM', `"${missing}" is not available here: ${reason}. To fix: ${remedy}`);
}

/** The level's faults that are unavailable on this machine, one line per reason. */
export function missingFrom(level: Level, findings: Findings): string[] {
  const names = new Map<string, NemesisName[]>();
  for (const name of nemesesOf(level)) {
    const reason = obstacleTo(name, findings)?.reason;
    if (reason !== undefined) names.set(reason, [...(names.get(reason) ?? []), name]);
  }
  return Array.from(names, ([reason, missing]) => `${level} without ${missing.join(', ')}: ${reason}`);
}

/**
 * The faults that apply to this file system and cluster size.
 * @throws VarveError INVALID_CONFIG if a requested fault does not apply, or none does
 */
export function faultsOn(
  {
    fs = 'ext4',
    nodes = 3,
    nodesPerHost,
    only,
  }: {
    readonly fs?: FileSystem;
    readonly nodes?: number;
    readonly nodesPerHost?: number;
    readonly only?: readonly NemesisName[];
  },
  possible: readonly NemesisName[],
): readonly NemesisName[] {
  const whyNot = (name: NemesisName): string | undefined => {
    const { needsOthers, needsThinDisks, needsAllocation } = NEMESES[name];
    if (nodes === 1 && needsOthers) return '--nodes 1: it needs other nodes';
    if (nodesPerHost !== undefined && !FOR_HOSTS.includes(name))
      return '--nodes-per-host: it cannot strike a whole host';
    if (fs !== 'ext4' && needsThinDisks) return `--fs ${fs}: it needs ext4`;
    return fs === 'btrfs' && needsAllocation ? '--fs btrfs: allocated space is only a hint there' : undefined;
  };
  const left = possible.filter((name) => whyNot(name) === undefined);
  const other = only?.find((name) => whyNot(name) !== undefined) ?? (left.length === 0 ? possible[0] : undefined);
  if (other === undefined) return left;
  throw new VarveError('INVALID_CONFIG', `"${other}" is not available with ${whyNot(other)}`);
}

/** The faults that `--packets` supports. @throws VarveError UNSUPPORTED_PLATFORM; INVALID_CONFIG for any other */
export function cutsByPackets({ packets }: Findings, names?: readonly NemesisName[]): readonly NemesisName[] {
  if (packets !== undefined)
    throw new VarveError('UNSUPPORTED_PLATFORM', `--packets: ${packets.reason}. To fix: ${packets.remedy}`);
  const cuts = (Object.keys(NEMESES) as NemesisName[]).filter((name) => NEMESES[name].cutsLinks);
  const other = names?.find((name) => !cuts.includes(name));
  if (other === undefined) return names ?? cuts;
  throw new VarveError(
    'INVALID_CONFIG',
    `--packets: "${other}" is not a partition between nodes; expected one of ${cuts.join(', ')}`,
  );
}

export function doctorCommand(): Command {
  return new Command('doctor')
    .description('list the faults that this machine can inject, and what the others need')
    .option('--json', 'print the result as JSON')
    .action(async ({ json = false }: { json?: boolean }) => {
      const findings = await examine();
      process.stdout.write(json ? `${JSON.stringify(asJson(findings))}\n` : `${asText(findings)}\n`);
    });
}

function asText(findings: Findings): string {
  const table = new Table({ head: ['level', 'fault', 'available', 'description'], ...PLAIN });
  table.push(['sim', 'all', 'yes', 'simulated clusters: disks, network, clocks, processes, operators']);
  table.push(['images', 'all', 'yes', "the states that a power cut could leave in a store's files"]);
  for (const level of LEVELS) {
    for (const name of nemesesOf(level)) {
      const isPossible = obstacleTo(name, findings) === undefined;
      table.push([level, name, isPossible ? 'yes' : 'NO', NEMESES[name].about]);
    }
  }
  table.push(['net', '--packets', findings.packets === undefined ? 'yes' : 'NO', 'partitions by dropping packets']);
  const obstacles = [findings.network, findings.disks, findings.tracer, findings.clocks, findings.packets].filter(
    (obstacle) => obstacle !== undefined,
  );
  const rest = obstacles.map(({ reason, remedy }) => `\nNO: ${reason}\n    to fix: ${remedy}`);
  return [table.toString(), ...(rest.length === 0 ? ['\nAll faults are available.'] : rest)].join('\n');
}

function asJson(findings: Findings): object {
  const faults = LEVELS.flatMap((level) =>
    nemesesOf(level).map((name) => ({ level, fault: name, obstacle: obstacleTo(name, findings) ?? null })),
  );
  return { faults };
}
