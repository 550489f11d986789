/** Keeps an AMQP request that was delayed in this node from undoing what its client did afterwards: docs/internals/stalls.md. */
import { pinId, type RequestKind } from '../../../concurrency/change-origin.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { qualify, withoutLineBreaks } from '../../../exchange/routing/names.js';
import type { VirtualHost } from '../../../exchange/virtual-host.js';
import type { Method, MethodName } from '../protocol/methods.js';

type ChannelRequest = Exclude<
  MethodName,
  `connection.${string}` | `${string}-ok` | `basic.${'return' | 'deliver' | 'get-empty'}`
>;

const REQUEST_KINDS: Readonly<Record<ChannelRequest, RequestKind>> = {
  'basic.publish': 'adds',
  'exchange.declare': 'adds',
  'exchange.bind': 'adds',
  'queue.declare': 'adds',
  'queue.bind': 'adds',
  'exchange.delete': 'undoes',
  'exchange.unbind': 'undoes',
  'queue.delete': 'undoes',
  'queue.purge': 'undoes',
  'queue.unbind': 'undoes',
  // These two remove messages that need no acknowledgement.
  'basic.get': 'undoes',
  'basic.consume': 'undoes',
  // The rest concern only the channel, and the deliveries that the channel still holds.
  'access.request': 'adds',
  'basic.ack': 'adds',
  'basic.cancel': 'adds',
  'basic.nack': 'adds',
  'basic.qos': 'adds',
  'basic.recover': 'adds',
  'basic.recover-async': 'adds',
  'basic.reject': 'adds',
  'channel.close': 'adds',
  'channel.flow': 'adds',
  'channel.open': 'adds',
  'confirm.select': 'adds',
  'tx.commit': 'adds',
  'tx.rollback': 'adds',
  'tx.select': 'adds',
};
const ABSENT = {};

/** A method that is no request changes nothing: the channel ignores or refuses it. */
export function kindOf({ name }: Method): RequestKind {
  return REQUEST_KINDS[name as ChannelRequest] ?? 'adds';
}

/**
 * `pinId` for the queue, exchange or binding that a request names. A listener serves only with a current topology, so it also knows that a
 * target is absent.
 * @param lastQueue the queue that an empty name stands for
 * @returns a function to call right before the request runs. It throws AmqpError CONNECTION_FORCED
 */
export function pinTarget(host: VirtualHost, method: Method, lastQueue: string): () => void {
  const { topology } = host.engine;
  const { leaseCount } = topology;
  const idOf = (): object | undefined => targetOf(host, method, lastQueue);
  const requireSame = pinId(`the object of ${method.name}`, idOf, idOf() ?? ABSENT);
  return () => {
    try {
      // While this node's topology is current, another target comes from a concurrent request, such as an earlier one of this channel.
      if (topology.leaseCount !== leaseCount) requireSame();
    } catch (error) {
      throw new AmqpError('CONNECTION_FORCED', (error as Error).message);
    }
  };
}

function targetOf(host: VirtualHost, method: Method, lastQueue: string): object | undefined {
  const queue = (name: string) => host.engine.topology.queue(qualify(host.name, withoutLineBreaks(name || lastQueue)));
  const exchange = (name: string) => host.findExchange(withoutLineBreaks(name));
  if (method.name === 'queue.delete' || method.name === 'queue.purge') return queue(method.queue);
  if (method.name === 'exchange.delete') return exchange(method.exchange);
  if (method.name !== 'queue.unbind' && method.name !== 'exchange.unbind') return undefined;
  const source = exchange(method.name === 'queue.unbind' ? method.exchange : method.source);
  const destination = method.name === 'queue.unbind' ? queue(method.queue) : exchange(method.destination);
  const isImplied = method.name === 'queue.unbind' && method.queue === '' && method.routingKey === '';
  const routingKey = isImplied ? lastQueue : method.routingKey;
  return (
    source &&
    destination &&
    host.router.exchanges.entryOf({ source, destination, routingKey, arguments: method.arguments })
  );
}
