/** The `x-death` header: one record for each queue and reason that dead-lettered a message, the latest first. */
import type { DeadLetterReason } from '../../queue/main.js';
import { Field, type Table, tableOf } from '../format/field-table.js';
import { decodeProperties, type Properties } from '../format/properties.js';
import { changed, type Envelope, keysIn } from './envelope.js';

const REASONS: Readonly<Record<DeadLetterReason, string>> = {
  rejected: 'rejected',
  expired: 'expired',
  overflow: 'maxlen',
  'delivery-limit': 'delivery_limit',
};

const MQTT_SESSION_QUEUE = /^mqtt-subscription-.*qos1$/s;

/** Adds a dead-lettering record to the properties. As in RabbitMQ 4, a publisher's own `x-death` is replaced. */
export function recordDeath(envelope: Envelope, queue: string, cause: DeadLetterReason, now: number): Properties {
  const { headers, expiration, ...rest } = decodeProperties(envelope.properties);
  const hasDied = envelope.annotations.has('died');
  const deaths = hasDied ? deathsIn(headers) : [];
  const where = {
    reason: Field.text(REASONS[cause]),
    queue: Field.text(queue),
    exchange: Field.text(envelope.exchange),
  };
  const earlier = deaths.find(
    (death) => death.get('queue')!.text === queue && death.get('reason')!.text === REASONS[cause],
  );
  const keys = [envelope.routingKey, ...keysIn(envelope.annotations.get('CC'))];
  const latest =
    earlier === undefined
      ? tableOf({
          ...(expiration !== undefined && { 'original-expiration': Field.text(expiration) }),
          count: Field.long(1),
          ...where,
          time: Field.timestamp(Math.floor(now / 1000)),
          'routing-keys': Field.array(keys.map((key) => Field.text(Buffer.from(key, 'latin1')))),
        })
      : changed(earlier, { count: Field.long(earlier.get('count')!.integer! + 1) });
  const changes: Record<string, Field> = {
    'x-death': Field.array([latest, ...deaths.filter((death) => death !== earlier)].map(Field.table)),
  };
  for (const [name, field] of Object.entries(where)) {
    if (!hasDied) changes[`x-first-death-${name}`] = field;
    changes[`x-last-death-${name}`] = field;
  }
  return { ...rest, headers: changed(headers, changes) };
}

/** The queues that have dead-lettered the message since a client last rejected it. Sending it back there would loop. */
export function queuesInCycle({ headers }: Properties): string[] {
  const deaths = deathsIn(headers);
  const rejection = deaths.findIndex((death) => death.get('reason')!.text === REASONS.rejected);
  return (rejection < 0 ? deaths : deaths.slice(0, rejection)).map((death) => death.get('queue')!.text!);
}

/**
 * Whether the latest record is a rejection by an MQTT session, and not the first one. A session rejects what it cannot send
 * without asking its client, so nobody would end such a loop. All sessions count as one: otherwise a message would pass
 * through them in every possible order.
 */
export function isRepeatedMqttRejection({ headers }: Properties): boolean {
  const [latest, ...earlier] = deathsIn(headers);
  const isOfSession = (death: Table): boolean =>
    death.get('reason')!.text === REASONS.rejected && MQTT_SESSION_QUEUE.test(death.get('queue')!.text!);
  return isOfSession(latest!) && (latest!.get('count')!.integer! > 1 || earlier.some(isOfSession));
}

function deathsIn(headers: Table | undefined): Table[] {
  return headers!.get('x-death')!.items!.map((death) => death.table!);
}
