/** Checks a running cluster from this machine: it asks every node for its status, and tries every advertised address. */
import { setTimeout as delay } from 'node:timers/promises';
import { Admin } from '../../client/admin/admin.js';
import type { ClusterDescription, NodeDescription } from '../../client/admin/topics.js';
import { NATIVE_LISTENER } from '../../rpc/protocol.js';
import type { Address } from '../../cluster/node-options.js';
import type { FindingCode } from '../../cluster/finding.js';
import { findingsOf } from '../../cluster/reported-health.js';
import type { NodeStatus } from '../../cluster/status.js';
import { VarveError } from '../../errors/errors.js';
import { formatAddress } from '../../input/address.js';
import { isLoopback } from '../../access/open-port.js';
import { readTlsCredentials, type TlsOptions } from '../../rpc/tls-credentials.js';
import { plural } from '../reports/plural.js';
import { type Probe, probe } from './address-probe.js';
import { judgeCores } from './core-checks.js';
import {
  type Finding,
  failure,
  judgeFsync,
  judgeHostName,
  judgeValidity,
  orOk,
  SET_CLOCK,
  warning,
} from './findings.js';
import { judgeLevels } from './level-checks.js';
import { judgeUploads } from './object-store-checks.js';

export interface Target {
  readonly brokers: readonly string[];
  readonly tls?: TlsOptions | undefined;
  readonly timeoutMs: number;
}

export interface Endpoint extends Probe {
  readonly node: number;
  readonly listener: string;
  readonly address: Address;
}

/** The results of asking every node. A node that did not answer has no status. */
export interface Survey {
  readonly cluster: ClusterDescription;
  readonly endpoints: readonly Endpoint[];
  readonly statuses: readonly NodeStatus[];
  /** What this machine finds at the address of each disconnected node. Only peers with a higher id dial it, and so know a cause. */
  readonly absences?: ReadonlyMap<number, string>;
}

interface Verdict {
  readonly statuses: readonly NodeStatus[];
  readonly findings: Finding[];
}

/** These checks fail until the nodes have connected, announced their listeners, elected leaders and reloaded their files. */
const STARTUP_CHECKS = ['nodes', 'listeners', 'replicas', 'access', 'health'];
const PAUSE_MS = 500;
const ABSENT_PROBE_MS = 2000;
const MAX_SKEW_MS = 1000;
/** The findings that scripts find under the check `disk`. */
const DISK_FAULTS: readonly FindingCode[] = ['disk-failed', 'disk-full', 'limit-reached'];
/** The findings that `judgeNodes`, `judgeListeners` and `judgeUploads` report, with the setting to change or the backlog. */
const REPORTED_APART: readonly FindingCode[] = ['peer-unreachable', 'listener-missing', 'object-store'];
const ASK_LOG = 'Start it. If it runs, read its log and run "varve doctor" on its host.';

/** Repeats the checks for up to `waitMs` while they fail and the cluster may still be starting. */
export async function checkCluster(target: Target, waitMs: number, onWait: () => void): Promise<Verdict> {
  const deadline = performance.now() + waitMs;
  for (let attempt = 0; ; attempt++) {
    const verdict = await checkOnce(target);
    const mayPass = verdict.findings.some(({ level, check }) => level === 'failure' && STARTUP_CHECKS.includes(check));
    if (!mayPass || performance.now() + PAUSE_MS > deadline) return verdict;
    if (attempt === 0) onWait();
    await delay(PAUSE_MS);
  }
}

async function checkOnce(target: Target): Promise<Verdict> {
  const { brokers, tls, timeoutMs } = target;
  const admin = new Admin({ brokers, requestTimeoutMs: timeoutMs, ...(tls && { tls }) });
  const findings: Finding[] = [];
  const asked = async <T>(who: string, answer: Promise<T>): Promise<T[]> => {
    try {
      return [await answer];
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      findings.push(failure('nodes', `${who}: ${error.message}`, adviceFor(error)));
      return [];
    }
  };
  try {
    // Unlike the other requests, `metadata` fails at once if nobody listens.
    const [metadata] = await asked('cannot reach the cluster', admin.metadata());
    const [cluster] = metadata === undefined ? [] : await asked('cannot describe the cluster', admin.describeCluster());
    if (cluster === undefined) {
      // The nodes answer without a controller, and know why there is none.
      const answers = await Promise.all((metadata?.nodes ?? []).map(({ id }) => admin.status(id).catch(() => [])));
      const unfounded = answers
        .flat()
        .flatMap((status) => findingsOf(status))
        .find(({ code }) => code === 'not-founded');
      // All other findings follow from this one.
      if (unfounded !== undefined)
        return {
          statuses: [],
          findings: [failure('health', unfounded.message, 'The nodes serve nothing until then.')],
        };
      return {
        statuses: [],
        findings: [...findings, ...judgeHealth(answers.flat()).filter(({ level }) => level !== 'ok')],
      };
    }
    const [endpoints, absences] = await Promise.all([
      probeAll(cluster.nodes, target),
      probeAbsent(cluster.nodes, target),
    ]);
    const reached = endpoints.filter(({ listener, error }) => listener === NATIVE_LISTENER && error === undefined);
    const statuses = (await Promise.all(reached.map(({ node }) => asked(`node ${node}`, admin.status(node))))).flat();
    return { statuses, findings: [...findings, ...judgeCluster({ cluster, endpoints, statuses, absences })] };
  } finally {
    await admin.close();
  }
}

function adviceFor({ code }: VarveError): string {
  if (code === 'NOT_AUTHORIZED' || code === 'AUTHENTICATION_FAILED')
    return 'Use a certificate of the cluster\'s CA that has "describe" or "admin" on the cluster.';
  return 'Check that the nodes run, and that the addresses and TLS files are theirs. The first start needs every node.';
}

function probeAll(nodes: readonly NodeDescription[], { tls, timeoutMs }: Target): Promise<Endpoint[]> {
  const credentials = tls && readTlsCredentials(tls);
  const context = credentials && { cert: credentials.cert, key: credentials.key };
  const probes = nodes
    .filter(({ isUp }) => isUp)
    .flatMap(({ id, host, port, advertised }) =>
      Object.entries({ [NATIVE_LISTENER]: { host, port }, ...advertised }).map(async ([listener, address]) => {
        return { node: id, listener, address, ...(await probe(address, context, timeoutMs)) };
      }),
    );
  return Promise.all(probes);
}

async function probeAbsent(nodes: readonly NodeDescription[], target: Target): Promise<Map<number, string>> {
  const absent = nodes.flatMap((node) => (node.isUp ? [] : { ...node, isUp: true, advertised: {} }));
  const endpoints = await probeAll(absent, { ...target, timeoutMs: Math.min(target.timeoutMs, ABSENT_PROBE_MS) });
  return new Map(
    endpoints.map(({ node, address, error }) => [
      node,
      error === undefined
        ? `${formatAddress(address)} accepts connections from this machine`
        : `this machine cannot reach ${formatAddress(address)} either (${error})`,
    ]),
  );
}

export function judgeCluster(survey: Survey): Finding[] {
  const { cluster, endpoints, statuses } = survey;
  return [
    ...judgeNodes(survey),
    ...judgeHealth(statuses),
    ...judgeLevels(cluster),
    ...judgeRacks(cluster.nodes, statuses),
    ...judgeCores(statuses),
    ...judgeListeners(cluster.nodes),
    ...judgeAddresses(survey),
    ...judgeCertificates(endpoints),
    ...judgeAccess(statuses),
    ...(statuses.length > 0 ? [...judgeReplicas(statuses), ...judgeClocks(statuses), ...judgeFsyncs(statuses)] : []),
    ...judgeUploads(statuses),
  ];
}

function judgeNodes({ cluster: { clusterId, controller, nodes }, statuses, absences }: Survey): readonly Finding[] {
  const down = nodes.filter(({ isUp }) => !isUp).map(({ id }) => id);
  const findings = down.map((id) => {
    const reason = statuses.flatMap(({ peers }) => peers).find((peer) => peer.nodeId === id && peer.lastError !== '');
    const cause = reason?.lastError ?? absences?.get(id);
    return failure('nodes', `node ${id} is not connected${cause === undefined ? '' : `: ${cause}`}`, ASK_LOG);
  });
  for (const { nodeId, peers } of statuses) {
    for (const peer of peers.filter((each) => !(each.control && each.data) && !down.includes(each.nodeId))) {
      // The node with the higher id dials, so the port that matters is the other's.
      const dialed = peer.nodeId > nodeId ? nodes.find(({ id }) => id === nodeId) : undefined;
      const message =
        dialed === undefined
          ? `node ${nodeId} is not connected to node ${peer.nodeId} at ${peer.address}`
          : `node ${peer.nodeId} is not connected to node ${nodeId} at ${formatAddress(dialed)}`;
      findings.push(failure('nodes', message, 'Open that port between the two hosts, and read their logs.'));
    }
  }
  if (controller === 0)
    findings.push(
      failure('nodes', 'the controller has no leader', 'Start a majority of the nodes; the first time, all.'),
    );
  const versions = [...new Set(statuses.map(({ version }) => version))];
  if (versions.length > 1)
    findings.push(warning('nodes', `the nodes run the versions ${versions.join(', ')}`, 'Finish the upgrade.'));
  return orOk('nodes', `cluster ${clusterId}: ${plural(nodes.length, 'node')}, all connected`, findings);
}

/** Repeats each node's judgment of its own health. */
function judgeHealth(statuses: readonly NodeStatus[]): readonly Finding[] {
  const findings = statuses.flatMap((status) => {
    const node = `node ${status.nodeId}`;
    const usual = `Before you stop another node, ask "varve node can-stop". The log of ${node} and "varve partition list --unhealthy" have details.`;
    return findingsOf(status).flatMap(({ code, severity, message, remedy }) => {
      if (REPORTED_APART.includes(code) || severity === 'risk' || severity === 'notice') return [];
      const advice =
        remedy.action === 'start' && remedy.nodes?.length ? `Start node ${remedy.nodes.join(', ')}.` : usual;
      const text = `${node}${severity === 'unready' ? ' is not ready' : ''}: ${message}`;
      return (severity === 'warning' ? warning : failure)(DISK_FAULTS.includes(code) ? 'disk' : 'health', text, advice);
    });
  });
  if (!statuses.every(servesAll) || statuses.every(({ health }) => health === undefined)) return findings;
  return orOk('health', 'every node that reports its health is ready', findings);
}

function servesAll(status: NodeStatus): boolean {
  return !findingsOf(status).some(({ severity }) => severity === 'unready' || severity === 'fault');
}

function judgeRacks(nodes: readonly NodeDescription[], statuses: readonly NodeStatus[]): Finding[] {
  // Containers on one machine have different addresses.
  const machines = new Map(statuses.map(({ nodeId, host }) => [nodeId, host?.machine]));
  const isKnown = nodes.every(({ id }) => machines.get(id) !== undefined);
  const machineOf = ({ id, host }: NodeDescription): string => (isKnown ? machines.get(id)! : host);
  return [...new Set(nodes.map(machineOf))].flatMap((machine) => {
    const here = nodes.filter((node) => machineOf(node) === machine);
    const { host } = here[0]!;
    if (here.length === 1 || isLoopback(host)) return [];
    if (here.every(({ rack }) => rack !== '' && rack === here[0]!.rack)) return [];
    const message = `nodes ${idsOf(here)} share the host ${host} but not a rack, so it may hold a majority of a partition`;
    return warning('racks', message, 'Give them the same rack, such as the name of the host.');
  });
}

function judgeListeners(nodes: readonly NodeDescription[]): readonly Finding[] {
  const up = nodes.filter(({ isUp }) => isUp);
  const names = new Set(up.flatMap(({ advertised }) => Object.keys(advertised)));
  names.delete(NATIVE_LISTENER);
  const findings = [...names].flatMap((name) => {
    const lacking = up.filter(({ advertised }) => !Object.hasOwn(advertised, name));
    if (lacking.length === 0) return [];
    const message = `the ${name} listener is missing on node ${idsOf(lacking)}`;
    const setting = name.includes('.') ? `the same ${name.split('.')[0]}.listeners` : `${name}.listen`;
    return failure('listeners', message, `Set ${setting} on every node, or on none.`);
  });
  return orOk('listeners', `the nodes have the same listeners: ${[NATIVE_LISTENER, ...names].join(', ')}`, findings);
}

/** Finds the hosts of running nodes on which no port answers. The name or the path is then wrong, rather than a node's setting. */
function judgeSilentHosts(endpoints: readonly Endpoint[]): Map<string, Finding> {
  const findings = new Map<string, Finding>();
  for (const { listener, address, error, resolved = [] } of endpoints) {
    const { host } = address;
    if (listener !== NATIVE_LISTENER || error === undefined || isLoopback(host)) continue;
    const there = endpoints.filter((each) => each.address.host === host);
    if (there.some((each) => each.error === undefined)) continue;
    const name = resolved.length > 0 ? `${host}, which it resolves to ${resolved.join(', ')}` : host;
    const ids = [...new Set(there.map(({ node }) => node))].join(', ');
    const message = `this machine reaches no port of ${name} (${error}), although node ${ids} is connected`;
    const advice = `Check this machine's address for ${host} in /etc/hosts or DNS, then firewalls, and what those nodes advertise.`;
    if (!findings.has(host)) findings.set(host, failure('addresses', message, advice));
  }
  return findings;
}

function judgeAddresses({ endpoints }: Survey): readonly Finding[] {
  const silent = judgeSilentHosts(endpoints);
  const isLocal = endpoints.every(({ listener, address }) => listener !== NATIVE_LISTENER || isLoopback(address.host));
  const findings = endpoints.flatMap(({ node, listener, address, error }) => {
    if (silent.has(address.host)) return [];
    const text = formatAddress(address);
    const claim = `node ${node} advertises ${text} for ${listener}`;
    const [protocol, name] = listener.split('.');
    const setting = name === undefined ? `advertise.${listener}` : "that listener's advertise";
    const advice = `Set ${setting} on that node to an address that its clients reach.`;
    const first = endpoints.find((other) => other.listener === listener && formatAddress(other.address) === text)!;
    // A named listener serves another network: it may be unreachable from here, and its loopback address may be a tunnel.
    const isElsewhere = name !== undefined && error !== undefined;
    if (!isLocal && isLoopback(address.host) && name === undefined)
      return warning('addresses', `${claim}, which clients on other machines cannot reach`, advice);
    if (error !== undefined && !isElsewhere)
      return failure(
        'addresses',
        `${claim}, which this machine cannot reach (${error})`,
        `${advice} Check DNS and firewalls.`,
      );
    // Varve's and Kafka's clients are routed to one particular node. Other protocols may share a load balancer.
    const isRouted = [NATIVE_LISTENER, 'kafka'].includes(protocol!);
    return isRouted && first.node !== node ? failure('addresses', `${claim}, as node ${first.node} does`, advice) : [];
  });
  const unreached = [...new Set(endpoints.flatMap(({ listener, error }) => (error === undefined ? [] : listener)))];
  const except = unreached.length === 0 ? '' : `, except those of ${unreached.join(', ')}: try them from their network`;
  return orOk('addresses', `this machine reaches every advertised address${except}`, [...silent.values(), ...findings]);
}

function judgeCertificates(endpoints: readonly Endpoint[]): readonly Finding[] {
  const findings = endpoints.flatMap(({ node, listener, address, certificate }) => {
    if (certificate === undefined) return [];
    // Any of the nodes that share a port or a load balancer may have answered.
    const text = formatAddress(address);
    const isShared = endpoints.some(
      (other) => other.node !== node && other.listener === listener && formatAddress(other.address) === text,
    );
    const { subject = 'without a subject' } = certificate;
    const what = `the certificate ${subject.replaceAll('\n', ', ')} ${isShared ? `at ${text}` : `of node ${node}`}`;
    const names = listener === NATIVE_LISTENER ? [] : judgeHostName(what, certificate, address.host);
    return [...judgeValidity(what, certificate), ...names];
  });
  if (!endpoints.some(({ certificate }) => certificate !== undefined)) return [];
  return orOk('certificates', 'the certificates that the nodes serve are current and name their hosts', findings);
}

function judgeAccess(statuses: readonly NodeStatus[]): readonly Finding[] {
  const known = statuses.filter(({ accessDigests }) => accessDigests !== undefined);
  if (known.length < 2) return [];
  const compare = (key: 'users' | 'acls' | 'tokens', what: string, advice: string): Finding[] => {
    const groups = new Map<string | undefined, number[]>();
    for (const { nodeId, accessDigests } of known)
      groups.set(accessDigests![key], [...(groups.get(accessDigests![key]) ?? []), nodeId]);
    const sides = Array.from(groups.values(), (ids) => `node ${ids.join(', ')}`).join(' and ');
    return groups.size === 1 ? [] : [failure('access', `${what} differ between ${sides}`, advice)];
  };
  return orOk('access', 'the nodes have the same users and ACLs', [
    ...compare('users', 'the users files', 'Copy the current file to every node: some may accept an old password.'),
    ...compare('acls', 'the ACLs', 'Give every node the same ACL file, enforceAcls and virtualTopicAcls.'),
    ...compare('tokens', 'the token settings', 'Give every node the same "tokens" section.'),
  ]);
}

function judgeReplicas(statuses: readonly NodeStatus[]): readonly Finding[] {
  const advice = 'See "varve partition list --unhealthy".';
  // All nodes count the partitions of the whole cluster, so most warnings are the same everywhere.
  const told = new Set<string>();
  const findings = statuses.flatMap((status) => {
    const judge = status.replication.offline > 0 ? failure : warning;
    const untold = status.warnings.filter((text) => told.size < told.add(text).size);
    return untold.map((text) => judge('replicas', text, advice));
  });
  // A node that is not ready may lack replicas that its status does not list.
  if (!statuses.every(servesAll)) return findings;
  return orOk('replicas', 'every partition has a leader and its replicas', findings);
}

function judgeClocks(statuses: readonly NodeStatus[]): readonly Finding[] {
  if (statuses.length === 1 || statuses.every(({ clockSkewMs }) => clockSkewMs === undefined)) return [];
  const findings = statuses.flatMap(({ nodeId, clockSkewMs = 0 }) => {
    if (Math.abs(clockSkewMs) <= MAX_SKEW_MS) return [];
    const skew = `${(Math.abs(clockSkewMs) / 1000).toFixed(1)} s ${clockSkewMs > 0 ? 'ahead of' : 'behind'}`;
    return warning('clocks', `the clock of node ${nodeId} is ${skew} the cluster's`, SET_CLOCK);
  });
  return orOk('clocks', "the nodes' clocks are within a second of the cluster's time", findings);
}

function judgeFsyncs(statuses: readonly NodeStatus[]): Finding[] {
  const latencies = statuses
    .map(({ nodeId, journal }) => ({ nodeId, ms: medianMs(journal.syncLatencyBuckets) }))
    .sort((a, b) => b.ms - a.ms)
    .map(({ nodeId, ms }) => judgeFsync(`node ${nodeId}, since its start`, ms));
  // The median says nothing about a disk that has just failed, filled or hung.
  return latencies.filter(({ level }, i) => level !== 'ok' || (i === 0 && statuses.every(servesAll)));
}

/** Estimates the median latency as the middle of its bucket. Bucket i counts latencies below 2^i × 16 µs. */
function medianMs(buckets: readonly number[]): number {
  let left = buckets.reduce((sum, count) => sum + count, 0) / 2;
  const bucket = buckets.findIndex((count) => {
    left -= count;
    return left <= 0;
  });
  return 0.75 * 2 ** bucket * 0.016;
}

function idsOf(nodes: readonly NodeDescription[]): string {
  return nodes.map(({ id }) => id).join(', ');
}
