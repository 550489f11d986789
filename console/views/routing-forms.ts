/** Creates and removes exchanges and bindings, through RabbitMQ's API. */
import { type BindingRow, type ExchangeRow, manage, newName } from '../api.js';
import { askFor, askToRemove, type Input } from '../components/form.js';

const TYPES = ['direct', 'fanout', 'topic', 'headers', 'x-consistent-hash', 'x-modulus-hash', 'x-delayed-message'];
const ARGUMENTS: Input = { name: 'arguments', label: 'Arguments', kind: 'json', isWide: true };

export function createExchange(vhost: string): void {
  askFor<{ name: string }>({
    title: 'New exchange',
    inputs: [
      { name: 'name', label: 'Name', required: true },
      { name: 'type', label: 'Type', choices: TYPES },
      { ...ARGUMENTS, placeholder: '{"alternate-exchange": "unrouted"}' },
      { name: 'durable', label: 'Durable', kind: 'flag' },
      { name: 'auto_delete', label: 'Delete with its last binding', kind: 'flag' },
      { name: 'internal', label: 'Internal: clients cannot publish to it', kind: 'flag', isWide: true },
    ],
    initial: { durable: true },
    verb: 'Create',
    async run({ name: typed, ...exchange }) {
      const name = newName(typed);
      const { status } = await manage('PUT', ['exchanges', vhost, name], exchange);
      return status === 201 ? `Created exchange ${name}.` : `Exchange ${name} already exists, with these settings.`;
    },
  });
}

export function removeExchange({ vhost, name }: ExchangeRow): void {
  const about = 'Its bindings are removed too, and publishing to it fails. Queues and their messages stay.';
  askToRemove(`exchange ${name}`, about, () => manage('DELETE', ['exchanges', vhost, name]), name);
}

export function createBinding(vhost: string, exchanges: ExchangeRow[], source: string | undefined): void {
  const sources = exchanges.filter(({ name }) => name !== '').toSorted((a, b) => b.bindings - a.bindings);
  askFor<{ source: string; kind: string; destination: string }>({
    title: 'New binding',
    inputs: [
      { name: 'source', label: 'From exchange', choices: sources.map(({ name, type }) => [name, `${name} · ${type}`]) },
      { name: 'routing_key', label: 'Routing key', kind: 'exact' },
      {
        name: 'kind',
        label: 'To',
        choices: [
          ['q', 'Queue'],
          ['e', 'Exchange'],
        ],
      },
      { name: 'destination', label: 'Name', required: true },
      { ...ARGUMENTS, placeholder: '{"x-match": "all", "region": "eu"}' },
    ],
    initial: { source },
    verb: 'Bind',
    async run({ source: from = '', kind, destination = '', ...binding }) {
      await manage('POST', ['bindings', vhost, 'e', from, kind, destination], binding);
      return `Bound ${destination} to ${from}.`;
    },
  });
}

export function removeBinding(bindings: BindingRow[]): void {
  const describe = ({ source, destination, routingKey, arguments: args }: BindingRow): string =>
    `${source} → ${destination}: ${routingKey} ${Object.keys(args).length > 0 ? JSON.stringify(args) : ''}`.trim();
  const choices = bindings.map((binding, i): [string, string] => [`${i}`, describe(binding)]);
  askFor<{ binding: string }>({
    title: 'Remove a binding',
    inputs: [{ name: 'binding', label: 'Binding', choices, placeholder: 'Choose one', isWide: true }],
    verb: 'Remove',
    async run({ binding }) {
      const chosen = bindings[Number(binding)];
      if (chosen === undefined) throw new Error('choose a binding');
      const path = [
        'bindings',
        chosen.vhost,
        'e',
        chosen.source,
        chosen.queue === null ? 'e' : 'q',
        chosen.destination,
      ];
      const all: { routing_key: string; arguments: object; properties_key: string }[] = await (
        await manage('GET', path)
      ).json();
      const wanted = JSON.stringify([chosen.routingKey, chosen.arguments]);
      const found = all.find((each) => JSON.stringify([each.routing_key, each.arguments]) === wanted);
      if (found === undefined) throw new Error('this binding no longer exists');
      await manage('DELETE', [...path, found.properties_key]);
      return `Removed the binding ${describe(chosen)}.`;
    },
  });
}
