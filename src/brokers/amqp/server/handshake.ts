/** The AMQP handshake: the broker's server properties, and the checks of a client's login and limits. */
import { type Node, VarveError } from '../../../main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import { Reader, Writer } from '../../../exchange/format/bytes.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { Field, readTable, tableOf } from '../../../exchange/format/field-table.js';
import type { Arguments } from '../protocol/methods.js';
import { COMPATIBLE_VERSION } from '../../../exchange/virtual-host.js';

/** The connection limits that the broker proposes, which are RabbitMQ's defaults. */
export const TUNE: Arguments<'connection.tune'> = { channelMax: 2047, frameMax: 131_072, heartbeat: 60 };
/** The specification's minimum for `frameMax`. RabbitMQ 4.1 doubled it, which locked out older versions of amqplib. */
const FRAME_BYTES_MIN = 4096;

const CAPABILITIES = [
  'publisher_confirms',
  'exchange_exchange_bindings',
  'basic.nack',
  'consumer_cancel_notify',
  'connection.blocked',
  'consumer_priorities',
  'authentication_failure_close',
  'per_consumer_qos',
  'direct_reply_to',
];

function mechanismsOf(transport: BrokerConnection): string[] {
  return ['PLAIN', 'AMQPLAIN', ...(transport.certificate === undefined ? [] : ['EXTERNAL'])];
}

export function greeting(node: Node, transport: BrokerConnection): Arguments<'connection.start'> {
  const properties = tableOf({
    capabilities: Field.table(new Map(CAPABILITIES.map((name) => [name, Field.boolean(true)]))),
    cluster_name: Field.text(node.options.clusterId),
    platform: Field.text('Node.js'),
    product: Field.text('Varve'),
    version: Field.text(COMPATIBLE_VERSION),
  });
  const mechanisms = Buffer.from(mechanismsOf(transport).join(' '));
  return { major: 0, minor: 9, properties, mechanisms, locales: Buffer.from('en_US') };
}

/**
 * Logs a client in. Every client sends a password; a listener without users ignores it, and relies on a certificate or anonymous access.
 * @returns the name that the client's messages may carry as `user-id`
 * @throws AmqpError ACCESS_REFUSED, COMMAND_INVALID
 */
export async function logIn(
  transport: BrokerConnection,
  { mechanism, response }: Arguments<'connection.start-ok'>,
): Promise<string> {
  if (!mechanismsOf(transport).includes(mechanism)) {
    throw new AmqpError('COMMAND_INVALID', `unknown authentication mechanism '${mechanism}'`);
  }
  const certified = /^CN=(.*)$/m.exec(transport.certificate?.subject ?? '')?.[1];
  if (mechanism === 'EXTERNAL') return certified ?? '';
  const [user = '', password = ''] =
    mechanism === 'PLAIN' ? response.toString().split('\0').slice(1) : amqplain(response);
  if (transport.mechanisms.length === 0 && transport.isAuthenticated) return certified ?? user;
  try {
    await transport.login(user, password);
    return transport.user!;
  } catch (cause) {
    if (!(cause instanceof VarveError)) throw cause;
    const why = transport.isToken(password) ? cause.message : 'For details see the broker logfile.';
    const detail = `Login was refused using authentication mechanism ${mechanism}. ${why}`;
    throw new AmqpError('ACCESS_REFUSED', detail, { cause });
  }
}

/** Renews a token login. A password login is left unchanged, as in RabbitMQ. @throws AmqpError NOT_ALLOWED */
export async function updateSecret(transport: BrokerConnection, secret: Buffer): Promise<void> {
  if (!Number.isFinite(transport.loginMsLeft)) return;
  await transport.loginWithToken(secret.toString())?.catch((cause: unknown) => {
    if (!(cause instanceof VarveError)) throw cause;
    throw new AmqpError('NOT_ALLOWED', `the new secret was refused: ${cause.message}`, { cause });
  });
}

/** Reads an AMQPLAIN response, which is a field table without its size. */
function amqplain(response: Buffer): (string | undefined)[] {
  const table = readTable(new Reader(new Writer().longString(response).take()));
  return [table.get('LOGIN')?.text, table.get('PASSWORD')?.text];
}

/** Checks the limits that the client chose. 0 means no limit, which is more than the broker offered. @throws AmqpError NOT_ALLOWED */
export function checkTuning({ frameMax, channelMax }: Arguments<'connection.tune-ok'>): void {
  const check = (name: string, value: number, min: number, max: number): void => {
    if (value >= min && value <= max) return;
    throw new AmqpError(
      'NOT_ALLOWED',
      `negotiated ${name} = ${value} is outside the allowed range of ${min} to ${max}`,
    );
  };
  check('frame_max', frameMax, FRAME_BYTES_MIN, TUNE.frameMax);
  check('channel_max', channelMax, 1, TUNE.channelMax);
}
