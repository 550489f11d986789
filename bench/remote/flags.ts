/** The flags that point the benchmark at an existing cluster. Config files and environment variables cannot do so. */
import { createSecureContext } from 'node:tls';
import { type Command, Option } from 'commander';
import { type TlsFlags, tlsOf, withTls } from '../../src/cli/tls-flags.js';
import { VarveError } from '../../src/errors.js';
import { formatAddress, parseBrokers } from '../../src/input/address.js';
import { readTextFile } from '../../src/input/text-file.js';
import { named, parseChoice, parsePath, parseSize } from '../../src/input/values.js';
import type { RemoteKind } from '../plan/environments.js';
import { KafkaClient } from './kafka-client.js';
import { type KafkaSecurity, SASL_MECHANISMS } from './kafka-connection.js';
import { RemoteCluster } from './remote-cluster.js';
import { connectVarve } from './varve-client.js';

const MAX_BYTES = '10GiB';

export interface RemoteFlags extends TlsFlags {
  readonly broker?: string;
  readonly kafka?: string;
  readonly maxBytes?: string;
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
    .option('--sasl-username <name>', 'with --kafka: log in, with the password in VARVE_SASL_PASSWORD')
    .option('--sasl-mechanism <name>', `one of ${SASL_MECHANISMS.join(', ')} (default: PLAIN)`)
    .option('--tls', 'with --kafka: use TLS, and trust public CAs unless there is a --tls-ca-file');
  return withTls(command);
}

/** @throws VarveError INVALID_CONFIG for flags that would have no effect */
export function remoteKindOf({
  broker,
  kafka,
  maxBytes,
  tls,
  saslMechanism,
  saslUsername,
}: RemoteFlags): RemoteKind | undefined {
  if (saslMechanism !== undefined && saslUsername === undefined)
    throw invalid('--sasl-mechanism: requires --sasl-username');
  if (kafka !== undefined) return 'kafka';
  if (tls || saslUsername !== undefined)
    throw invalid('--tls and --sasl-username require --kafka; --broker takes the --tls-…-file flags');
  if (broker === undefined && maxBytes !== undefined) throw invalid('--max-bytes: requires --broker or --kafka');
  return broker === undefined ? undefined : 'broker';
}

export async function connectRemote(kind: RemoteKind, flags: RemoteFlags): Promise<RemoteCluster> {
  const maxBytes = named('--max-bytes', () => parseSize(flags.maxBytes ?? MAX_BYTES));
  const addresses = named(`--${kind}`, () => parseBrokers(flags[kind]!));
  const client =
    kind === 'kafka'
      ? KafkaClient.connect(addresses, { tls: kafkaTls(flags), sasl: kafkaSasl(flags) })
      : connectVarve({ brokers: addresses.map(formatAddress), ...tlsOf(flags) });
  return new RemoteCluster(await client, maxBytes);
}

function kafkaTls({ tls, tlsCaFile, tlsCertFile, tlsKeyFile }: RemoteFlags): KafkaSecurity['tls'] {
  const [ca, cert, key] = [tlsCaFile, tlsCertFile, tlsKeyFile].map((file) => {
    const text = file && readTextFile(parsePath(file), { allowInvalid: true });
    if (text?.includes('-----BEGIN') === false)
      throw invalid(`${file} is not in PEM format; export a Java keystore to PEM first`);
    return text;
  });
  if (!cert !== !key) throw invalid('--tls-cert-file and --tls-key-file require each other');
  try {
    return tls || ca || cert ? createSecureContext({ ca, cert, key }) : undefined;
  } catch (error) {
    throw invalid(`cannot use --tls-cert-file with --tls-key-file: ${(error as Error).message}`);
  }
}

function kafkaSasl({ saslUsername: username, saslMechanism = 'PLAIN' }: RemoteFlags): KafkaSecurity['sasl'] {
  if (username === undefined) return undefined;
  // The password is not a flag, because the report records the command line.
  const password = process.env['VARVE_SASL_PASSWORD'];
  if (!password) throw invalid('--sasl-username: put the password in the environment variable VARVE_SASL_PASSWORD');
  return {
    username,
    password,
    mechanism: named('--sasl-mechanism', () => parseChoice(saslMechanism, SASL_MECHANISMS)),
  };
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
