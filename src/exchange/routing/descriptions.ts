/** Exchanges, bindings and field tables as plain data, for operators. */
import type { BindingDescription, ExchangeDescription } from '../../main.js';
import { decodeTable, type Field, type Table } from '../format/field-table.js';
import { textOf } from '../format/bytes.js';
import type { Exchange } from './exchanges.js';
import { DEFAULT_VHOST, unqualify } from './names.js';
import type { Router } from './router.js';

/** Describes all exchanges, including the predeclared ones of each virtual host that has an exchange or a queue. */
export function describeExchanges({ exchanges, engine }: Router): ExchangeDescription[] {
  const vhosts = new Set([DEFAULT_VHOST]);
  for (const { name } of engine.topology.queues()) if (name.startsWith('@')) vhosts.add(vhostOfQueue(name));
  const counts = new Map<Exchange, number>();
  for (const { source } of exchanges.bindings()) counts.set(source, (counts.get(source) ?? 0) + 1);
  return exchanges.all(vhosts).map((exchange) => {
    const { vhost, name, type, durable, autoDelete, internal } = exchange;
    const args = plainTable(exchange.arguments);
    return { vhost, name, type, durable, autoDelete, internal, arguments: args, bindings: counts.get(exchange) ?? 0 };
  });
}

export function describeBindings({ exchanges }: Router): BindingDescription[] {
  return Array.from(exchanges.bindings(), ({ source, destination, key, arguments: args }) => {
    const queue = 'matcher' in destination ? null : destination.name;
    return {
      vhost: source.vhost,
      source: source.name,
      destination: queue === null ? destination.name : unqualify(queue).name,
      queue,
      routingKey: textOf(key),
      arguments: plainTable(decodeTable(args)),
    };
  });
}

/** A queue's virtual host. The queues of other brokers, such as `@jms:…`, belong to the default one. */
export function vhostOfQueue(name: string): string {
  const encoded = /^@([^/:]*)(?:\/|:delayed$)/.exec(name)?.[1];
  try {
    return encoded === undefined ? DEFAULT_VHOST : decodeURIComponent(encoded);
  } catch {
    return DEFAULT_VHOST;
  }
}

export function plainTable(table: Table): Record<string, unknown> {
  // Drop the key `__proto__`, which the encoding of responses between nodes refuses.
  const fields = [...table].filter(([name]) => name !== '__proto__');
  return Object.fromEntries(fields.map(([name, field]) => [textOf(name), plainField(field)]));
}

export function plainField(field: Field): unknown {
  const { table, letter, bytes } = field;
  if (table !== undefined) return plainTable(table);
  if (letter === 'T') return Number(bytes.readBigInt64BE(1));
  if (letter === 'D') return bytes.readInt32BE(2) / 10 ** bytes[1]!;
  if (letter === 'x') return bytes.toString('base64', 5);
  return field.items?.map(plainField) ?? field.text ?? field.integer ?? field.float ?? field.boolean ?? null;
}
