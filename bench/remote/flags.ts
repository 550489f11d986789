/** The flags that point the benchmark at an existing cluster. Config files and environment variables cannot do so. */
import { createSecureContext } from 'node:tls';
import { type Command, Option } from 'commander';
import { type TlsFlags, tlsOf, withTls } from '../../src/cli/tls-flags.js';
import { VarveError } from '../../src/errors/errors.js';
import { formatAddress, parseBrokers } from '../../src/input/address.js';
import { named, parseChoice, parsePath, parseSize } from '../../src/input/values.js';
import type { RemoteKind } from '../plan/environments.js';
import { readClientConfig } from '../../src/kafka-client/client-config.js';
import { KafkaClient } from './kafka-client.js';
import { type KafkaSecurity, SASL_MECHANISMS } from '../../src/kafka-client/kafka-connection.js';
import { readPem } from '../../src/kafka-client/key-stores.js';
import { type RemoteClient, RemoteCluster } from './remote-cluster.js';
import { connectVarve } from './varve-client.js';

const MAX_BYTES = '10GiB';

export interface RemoteFlags extends TlsFlags {
  readonly broker?: string;
  readonly kafka?: string;
  readonly maxBytes?: string;
  readonly topicPrefix?: string;
  readonly commandConfig?: string;
  readonly tls?: boolean;
  readonly saslMechanism?: string;
  readonly saslUsername?: string;
}

export function withRemote(command: Command): Command {
  command
    .option('--broker <host:port,…>', 'measure this running Varve cluster, on temporary topics and without faults')
    .addOption(
      new Option('--kafka <host:port,…>', "the same for any cluster that speaks Kafka's protocol").conflicts('broker'),
    )
    .option('--max-bytes <size>', `most bytes of records to send to that cluster (default: ${MAX_BYTES})`)
    .option('--topic-prefix <text>', 'put this before the names of the temporary topics: team-');
  return withLogin(command);
}

export function withLogin(command: Command): Command {
  command
    .addOption(
      new Option(
        '--command-config <file>',
        "with --kafka: take TLS and SASL from Java's client.properties or librdkafka's file",
      ).conflicts(['tls', 'saslUsername', 'saslMechanism']),
    )
    .option('--sasl-username <name>', 'with --kafka: log in, with the password in VARVE_SASL_PASSWORD')
    .option(
      '--sasl-mechanism <name>',
      `one of ${SASL_MECHANISMS.join(', ')} (default: PLAIN); OAUTHBEARER takes its token from VARVE_SASL_PASSWORD`,
    )
    .option('--tls', 'with --kafka: use TLS, and trust public CAs unless there is a --tls-ca-file');
  return withTls(command);
}

/** @throws VarveError INVALID_CONFIG for flags that would have no effect */
export function remoteKindOf({
  broker,
  kafka,
  maxBytes,
  topicPrefix,
  commandConfig,
  tls,
  saslMechanism,
  saslUsername,
}: RemoteFlags): RemoteKind | undefined {
  if (saslMechanism !== undefined && saslUsername === undefined && mechanismOf(saslMechanism) !== 'OAUTHBEARER')
    throw invalid('--sasl-mechanism: requires --sasl-username');
  if (kafka !== undefined) return 'kafka';
  if (commandConfig !== undefined) throw invalid('--command-config: requires --kafka with the bootstrap servers');
  if (tls || (saslUsername ?? saslMechanism) !== undefined)
    throw invalid('--tls and --sasl-username require --kafka; --broker takes the --tls-…-file flags');
  if (broker === undefined && maxBytes !== undefined) throw invalid('--max-bytes: requires --broker or --kafka');
  if (broker === undefined && topicPrefix !== undefined) throw invalid('--topic-prefix: requires --broker or --kafka');
  return broker === undefined ? undefined : 'broker';
}

export async function connectRemote(kind: RemoteKind, flags: RemoteFlags): Promise<RemoteCluster> {
  const maxBytes = named('--max-bytes', () => parseSize(flags.maxBytes ?? MAX_BYTES));
  // ACLs are often written as team-*.
  const prefix = flags.topicPrefix?.replace(/\*$/, '') ?? '';
  if (!/^[\w.-]{0,150}$/.test(prefix))
    throw invalid('--topic-prefix: give up to 150 characters out of a-z, A-Z, 0-9, ".", "_" and "-"');
  return new RemoteCluster(await connectClient(kind, flags), maxBytes, prefix);
}

export async function connectClient(kind: RemoteKind, flags: RemoteFlags): Promise<RemoteClient> {
  if (kind === 'kafka') return connectKafka(flags);
  const brokers = named('--broker', () => parseBrokers(flags.broker!)).map(formatAddress);
  return connectVarve({ brokers, ...tlsOf(flags) });
}

export async function connectKafka(flags: RemoteFlags): Promise<KafkaClient> {
  const addresses = named('--kafka', () => parseBrokers(flags.kafka!));
  if (flags.commandConfig !== undefined)
    return KafkaClient.connect(addresses, readClientConfig(parsePath(flags.commandConfig)));
  return KafkaClient.connect(addresses, { tls: kafkaTls(flags), sasl: kafkaSasl(flags) });
}

function kafkaTls({ tls, tlsCaFile, tlsCertFile, tlsKeyFile }: RemoteFlags): KafkaSecurity['tls'] {
  const [ca, cert, key] = [tlsCaFile, tlsCertFile, tlsKeyFile].map((file) => file && readPem(parsePath(file)));
  if (!cert !== !key) throw invalid('--tls-cert-file and --tls-key-file require each other');
  try {
    return tls || ca || cert ? { secureContext: createSecureContext({ ca, cert, key }) } : undefined;
  } catch (error) {
    throw invalid(`cannot use --tls-cert-file with --tls-key-file: ${(error as Error).message}`);
  }
}

function kafkaSasl({ saslUsername: username, saslMechanism = 'PLAIN' }: RemoteFlags): KafkaSecurity['sasl'] {
  const mechanism = mechanismOf(saslMechanism);
  // The password is not a flag, because the report records the command line.
  const password = process.env['VARVE_SASL_PASSWORD'];
  if (mechanism === 'OAUTHBEARER') {
    if (!password) throw invalid('--sasl-mechanism: put the token in VARVE_SASL_PASSWORD, or use --command-config');
    return { mechanism, token: async () => password, extensions: [] };
  }
  if (username === undefined) return undefined;
  if (!password) throw invalid('--sasl-username: put the password in the environment variable VARVE_SASL_PASSWORD');
  return { mechanism, username, password };
}

function mechanismOf(text: string): (typeof SASL_MECHANISMS)[number] {
  return named('--sasl-mechanism', () => parseChoice(text, SASL_MECHANISMS));
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
