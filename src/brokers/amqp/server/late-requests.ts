/**
 * Keeps an AMQP request that was delayed in this node from undoing what its client did afterwards. AMQP has no request ids, and refers to
 * queues and exchanges by names, which can be reused. So there are two rules:
 *
 * - A request whose client has given up is dropped.
 * - A destructive request applies to the object that existed when the request arrived. If the node's topology was out of date then, and the
 *   name has come to mean another object, the node cannot know which one the client meant. It closes the connection, and changes nothing.
 */
import { AmqpError } from '../../../exchange/format/errors.js';
import { qualify, withoutLineBreaks } from '../../../exchange/routing/names.js';
import type { VirtualHost } from '../../../exchange/virtual-host.js';
import type { Method, MethodName } from '../protocol/methods.js';

/** The methods that can remove something. `basic.get` and `basic.consume` do so if their messages need no acknowledgement. */
const DESTRUCTIVE: ReadonlySet<MethodName> = new Set<MethodName>([
  ...(['queue.delete', 'queue.purge', 'queue.unbind', 'exchange.delete', 'exchange.unbind'] as const),
  ...(['basic.get', 'basic.consume'] as const),
]);
const CONSTRUCTIVE: ReadonlySet<MethodName> = new Set<MethodName>([
  ...(['queue.declare', 'queue.bind', 'exchange.declare', 'exchange.bind'] as const),
]);

/**
 * Whether a method is dropped if its client has given up. A declaration or binding with `noWait` is not, since the messages that the
 * client has sent after it may need it.
 */
export function endsWithClient(method: Method): boolean {
  return DESTRUCTIVE.has(method.name) || (CONSTRUCTIVE.has(method.name) && !('noWait' in method && method.noWait));
}

/**
 * Remembers which queue, exchange or binding a request names at its arrival.
 * @param lastQueue the queue that an empty name stands for
 * @returns a function to call right before the request runs. It throws AmqpError CONNECTION_FORCED if this node's topology was out of date
 * meanwhile, and the name now means another object
 */
export function pinTarget(host: VirtualHost, method: Method, lastQueue: string): () => void {
  const { topology } = host.engine;
  const { leaseCount } = topology;
  const pinned = targetOf(host, method, lastQueue);
  return () => {
    // If this node's topology has been current throughout, a different object is no error: a concurrent request has created it, such as an
    // earlier one of this channel.
    if (topology.leaseCount === leaseCount || (targetOf(host, method, lastQueue) ?? pinned) === pinned) return;
    const detail = `${method.name} was not executed: its object was created while this node was cut off from the cluster`;
    throw new AmqpError('CONNECTION_FORCED', detail);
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
