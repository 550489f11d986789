/** What becomes of each OpenWire command whose client has left: see `RequestKind`. */
import type { RequestKind } from '../../../concurrency/change-origin.js';
import { DestinationOperation, type MessageName, type Structure, type StructureName } from './commands.js';

type Command = Exclude<
  StructureName,
  | MessageName
  | `${string}Id`
  | `${string}Response`
  | 'MessageDispatch'
  | 'ProducerAck'
  | 'ConnectionError'
  | Lowercase<string>
  | `temp${string}`
>;

const REQUEST_KINDS: Readonly<Record<Command, RequestKind>> = {
  // A reconnection takes the client id away from the connection's other socket.
  ConnectionInfo: 'undoes',
  DestinationInfo: 'undoes',
  RemoveSubscriptionInfo: 'undoes',
  // The rest concern only the connection, and the deliveries that it still holds.
  BrokerInfo: 'adds',
  ConnectionControl: 'adds',
  ConsumerControl: 'adds',
  ConsumerInfo: 'adds',
  FlushCommand: 'adds',
  KeepAliveInfo: 'adds',
  MessageAck: 'adds',
  MessagePull: 'adds',
  ProducerInfo: 'adds',
  RemoveInfo: 'adds',
  SessionInfo: 'adds',
  ShutdownInfo: 'adds',
  TransactionInfo: 'adds',
  WireFormatInfo: 'adds',
};

/** Messages and the creation of a destination only add. The connection refuses any other structure that is no command. */
export function kindOf(command: Structure): RequestKind {
  if (command.type === 'DestinationInfo' && command.operation === DestinationOperation.Add) return 'adds';
  return REQUEST_KINDS[command.type as Command] ?? 'adds';
}
