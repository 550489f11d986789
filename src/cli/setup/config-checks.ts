/** Checks a node's configuration file, and the files that it names, with the code that a starting node uses. */
import type { X509Certificate } from 'node:crypto';
import { advertisedAddress, type ListenerOptions, listenersOf } from '../../listener/options.js';
import { NodeSecurity } from '../../access/node-security.js';
import { type ResolvedNodeOptions, resolveNodeOptions } from '../../cluster/node-options.js';
import { systemEnvironment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { readTlsCredentials, type TlsOptions } from '../../rpc/tls-credentials.js';
import { tcpTransport } from '../../rpc/transport.js';
import { readOwner } from '../../store/store.js';
import { readConfigFile } from '../config-file.js';
import { checkDataAccess } from '../data-ownership.js';
import { checkBrokers } from '../node-command.js';
import { type NodeSettings, nodeSettings } from '../settings.js';
import { type Finding, failure, judgeHostName, judgeValidity, ok, orOk, warning } from './findings.js';

export interface LocalNode {
  readonly file: string;
  readonly options: ResolvedNodeOptions;
  readonly ports: readonly number[];
  /** The connection limit, summed over all listeners. */
  readonly maxConnections: number;
}

export interface CheckedConfig {
  /** Missing if the node would not start. */
  readonly node?: LocalNode;
  readonly findings: readonly Finding[];
}

export async function checkConfig(file: string): Promise<CheckedConfig> {
  try {
    const settings = nodeSettings(readConfigFile(file));
    const options = resolveNodeOptions(settings.node);
    await checkBrokers(options, settings);
    // The constructor validates the certificates, users and ACLs.
    new NodeSecurity(options, tcpTransport, systemEnvironment);
    checkDataAccess(options.dataDirectory);
    const findings = [await checkOwner(file, options), ...checkCertificates(options, settings)];
    if (options.uncleanRecovery !== 'never') {
      const message = `${file} allows unclean recovery, which can lose acknowledged records`;
      findings.push(warning('config', message, 'Remove uncleanRecovery once the recovery is done.'));
    }
    const listeners = allListeners(settings).map(([, each]) => each);
    const addresses = [options.listen, settings.metricsListen, ...listeners.map(({ listen }) => listen)];
    const ports = addresses.flatMap((address) => address?.port ?? []);
    const maxConnections = listeners.reduce(
      (sum, each) => sum + (each.maxConnections ?? options.maxConnections),
      options.maxConnections,
    );
    return { node: { file, options, ports, maxConnections }, findings };
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    const advice = 'The node does not start with this. If only reading is denied, run this check as root.';
    return { findings: [failure('config', error.message, advice)] };
  }
}

async function checkOwner(file: string, options: ResolvedNodeOptions): Promise<Finding> {
  const { nodeId, clusterId, dataDirectory, formatIfMissing } = options;
  const owner = await readOwner(dataDirectory);
  if (owner === undefined && !formatIfMissing) {
    const advice = 'Mount its disk. If the node is new, run "varve format".';
    return failure('config', `${dataDirectory} is not a data directory`, advice);
  }
  if (owner !== undefined && (owner.nodeId !== nodeId || owner.clusterId !== clusterId)) {
    const message = `${dataDirectory} belongs to node ${owner.nodeId} of cluster ${owner.clusterId}`;
    return failure('config', message, `Correct data, id or clusterId in ${file}.`);
  }
  return ok('config', `${file} is valid`);
}

function allListeners({ brokers }: NodeSettings): [name: string, options: ListenerOptions][] {
  return brokers.flatMap(({ row, options }) => [...listenersOf(row.name, options)]);
}

function checkCertificates(node: ResolvedNodeOptions, settings: NodeSettings): readonly Finding[] {
  const findings: Finding[] = [];
  if (node.tls !== undefined) {
    const { chain, trusted } = read(node.tls, findings);
    if (!chain.some((each) => trusted.some((ca) => each.verify(ca.publicKey)))) {
      const message = `${node.tls.certFile} is not signed by a CA in ${node.tls.caFile}`;
      findings.push(
        failure('certificates', message, "Use the files of one cluster, and append any intermediate CA's certificate."),
      );
    }
  } else if (node.allowPlaintext) {
    const advice = 'Unless the network is trusted, use certificates: "varve cluster init" makes them.';
    findings.push(warning('certificates', `node ${node.nodeId} has no TLS on its own port`, advice));
  }
  for (const [name, options] of allListeners(settings)) {
    const tls = options.tls ?? node.tls;
    if (!tls) continue;
    const { chain } = read({ caFile: tls.certFile, ...tls }, findings);
    const { host } = advertisedAddress(node, name, options, options.listen!);
    findings.push(...judgeHostName(tls.certFile, chain[0]!, host));
  }
  return node.tls === undefined ? findings : orOk('certificates', `${node.tls.certFile} is valid`, findings);
}

/** Reads the certificates, and adds any problem with their validity to `findings`. */
function read(files: TlsOptions, findings: Finding[]): Record<'chain' | 'trusted', X509Certificate[]> {
  const { certificates } = readTlsCredentials(files);
  const of = (path: string): X509Certificate[] =>
    certificates.filter(({ file }) => file === path).map(({ certificate }) => certificate);
  findings.push(...certificates.flatMap(({ file, certificate }) => judgeValidity(file, certificate)));
  return { chain: of(files.certFile), trusted: of(files.caFile) };
}
