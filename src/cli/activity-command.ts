/** `varve activity`: shows connected clients and their traffic. Exit code: 0 success, 1 failure, 2 usage error. */
import { Command } from 'commander';
import type { Admin } from '../client/admin/admin.js';
import { VarveError } from '../errors/errors.js';
import { printable, quoted } from '../input/terminal-text.js';
import { ask, type BrokerFlags, print, withBroker } from './broker-command.js';
import { ExitError } from './exit.js';
import { newTable } from './reports/topic-report.js';

type Columns<Row> = Readonly<Record<string, (row: Row) => string | number | null | undefined>>;

const age = (since: number | null): string | null =>
  since === null ? null : `${Math.max(0, Math.round((Date.now() - since) / 1000))} s`;
const places = (all: readonly { topic: string; partition: number }[]): string =>
  all.map((each) => `${each.topic}-${each.partition}`).join(' ');

export function activityCommand(): Command {
  const command = new Command('activity').description(
    'list connections, consumers, members, routing, transactions and rates',
  );
  const list = <Row>(
    name: string,
    description: string,
    rowsOf: (admin: Admin) => Promise<Row[]>,
    columns: Columns<Row>,
  ): void => {
    command
      .command(name)
      .description(description)
      .action(async (flags: BrokerFlags) => {
        const rows = await ask(flags, rowsOf);
        print(flags.json === true ? rows : rows.length === 0 ? `no ${name}` : render(rows, columns));
      });
  };
  list('connections', 'list the connections of all listeners', (admin) => admin.listConnections(), {
    id: (row) => row.id,
    user: (row) => row.user,
    name: (row) => row.name,
    age: (row) => age(row.connectedAt),
    'bytes in': (row) => row.bytesIn,
    'bytes out': (row) => row.bytesOut,
  });
  list(
    'consumers',
    'list the consumers of queues, and how long they have held a message',
    (admin) => admin.listConsumers(),
    {
      queue: (row) => row.queue,
      tag: (row) => row.tag,
      client: (row) => row.client?.address,
      user: (row) => row.client?.user,
      prefetch: (row) => row.prefetch,
      unacknowledged: (row) => row.unacknowledged,
      'held for': (row) => age(row.heldSince),
    },
  );
  list('members', "list the members of brokers' consumer groups", (admin) => admin.listGroupMembers(), {
    group: (row) => row.group,
    protocol: (row) => row.protocol,
    member: (row) => row.id,
    host: (row) => row.host,
    partitions: (row) => places(row.assignment),
  });
  list('exchanges', 'list AMQP exchanges', (admin) => admin.listExchanges(), {
    vhost: (row) => row.vhost,
    exchange: (row) => row.name || '(default)',
    type: (row) => row.type,
    bindings: (row) => row.bindings,
  });
  list('bindings', 'list AMQP bindings', (admin) => admin.listBindings(), {
    vhost: (row) => row.vhost,
    source: (row) => row.source,
    destination: (row) => `${row.queue === null ? 'exchange' : 'queue'} ${row.destination}`,
    'routing key': (row) => row.routingKey,
  });
  list('transactions', 'list open Kafka transactions', (admin) => admin.listTransactions(), {
    id: (row) => row.id,
    state: (row) => row.state,
    age: (row) => age(row.startedAt),
    partitions: (row) => places(row.partitions),
  });
  list(
    'rates',
    'measure for a second: records of topics, messages of queues, bytes of connections',
    (admin) => admin.measureRates(),
    {
      type: (row) => row.type,
      name: (row) => row.name,
      'in/s': (row) => row.inRate?.toFixed(1),
      'out/s': (row) => row.outRate?.toFixed(1),
    },
  );
  command
    .command('close')
    .description('close a connection')
    .argument('<id>', 'from varve activity connections')
    .action(close);
  for (const each of command.commands) withBroker(each);
  return command;
}

async function close(id: string, flags: BrokerFlags): Promise<void> {
  if (!(await ask(flags, (admin) => admin.closeConnection(id)))) {
    throw new ExitError(
      new VarveError('INVALID_ARGUMENT', `connection ${quoted(id)} is not open: see "varve activity connections"`),
      1,
    );
  }
  print(flags.json === true ? { id, closed: true } : `closed connection ${quoted(id)}`);
}

function render<Row>(rows: readonly Row[], columns: Columns<Row>): string {
  const cells = Object.values(columns);
  const table = newTable(
    Object.keys(columns),
    cells.map((cell) => (typeof cell(rows[0]!) === 'number' ? 'right' : 'left')),
  );
  for (const row of rows) table.push(cells.map((cell) => printable(String(cell(row) ?? '')) || '-'));
  return table.toString();
}
