/** Converts between queue settings and AMQP arguments, for queues that the console, the command line or a JMS client created. */
import type { Queue, QueueSettings } from '../../queue/main.js';
import { Field, type Table } from '../format/field-table.js';
import { vhostOfQueue } from './descriptions.js';
import { qualify } from './names.js';
import { declarationOf, declaringNodeOf, OVERFLOWS, type QueueDeclaration, queueTypeOf } from './queue-declaration.js';

const SETTING_OF_ARGUMENT = {
  'x-message-ttl': 'ttlMs',
  'x-expires': 'expiresMs',
  'x-max-length': 'maxLength',
  'x-max-length-bytes': 'maxBytes',
  'x-max-priority': 'maxPriority',
} as const;

export function impliedArguments({ name, settings }: Pick<Queue, 'name' | 'settings'>): Map<string, Field> {
  const { overflow, singleActiveConsumer, deadLetter } = settings;
  const args = new Map<string, Field>();
  for (const [argument, setting] of Object.entries(SETTING_OF_ARGUMENT))
    if (settings[setting] !== undefined) args.set(argument, Field.long(settings[setting]));
  for (const [text, value] of Object.entries(OVERFLOWS))
    if (value === overflow) args.set('x-overflow', Field.text(text));
  if (singleActiveConsumer) args.set('x-single-active-consumer', Field.boolean(true));
  if (deadLetter !== undefined && 'queue' in deadLetter) {
    const target = deadLetter.queue.replace(/^@[^/]*\//, '');
    if (qualify(vhostOfQueue(name), target) === deadLetter.queue)
      args.set('x-dead-letter-exchange', Field.text('')).set('x-dead-letter-routing-key', Field.text(target));
  }
  return args;
}

/** The reverse of `impliedArguments`. */
export function impliedSettings(vhost: string, args: Table): QueueSettings {
  const target = args.get('x-dead-letter-routing-key')?.text;
  const entries = [
    ...Object.entries(SETTING_OF_ARGUMENT).map(([argument, setting]) => [setting, args.get(argument)?.integer]),
    ['overflow', OVERFLOWS[args.get('x-overflow')?.text as keyof typeof OVERFLOWS]],
    ['singleActiveConsumer', args.get('x-single-active-consumer')?.boolean],
    ['deadLetter', target && { queue: qualify(vhost, target) }],
  ];
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

/**
 * The declaration that a redeclaration must match. If the queue was not declared over AMQP, only the arguments that the redeclaration gives
 * are compared.
 */
export function currentDeclaration(queue: Queue, received: QueueDeclaration): QueueDeclaration {
  const current = declarationOf(queue);
  if (declaringNodeOf(queue) !== undefined) return current;
  const args = new Map([['x-overflow', Field.text('drop-head')], ...impliedArguments(queue)]);
  // Only a quorum queue can state a delivery limit.
  const { maxDeliveries } = queue.settings;
  if (maxDeliveries !== undefined && queueTypeOf(received.arguments) === 'quorum')
    args.set('x-queue-type', Field.text('quorum')).set('x-delivery-limit', Field.long(maxDeliveries - 1));
  return { ...current, arguments: new Map([...args].filter(([name]) => received.arguments.has(name))) };
}
