/** Connections, the consumers of queues, and open transactions. */
import type { VNode } from 'preact';
import { type ConnectionRow, type ConnectionSort, type ConsumerRow, type ConsumerSort, call } from '../api.js';
import { ask } from '../components/dialog.js';
import { Badge, Name, Tabs, View } from '../components/layout.js';
import { List, listRequest } from '../components/table.js';
import { byteRate, count, duration, since, UNKNOWN } from '../format.js';
import { param, queueUrl, withQuery } from '../location.js';
import { usePoll } from '../polling.js';

export function Holder({ connection, node }: ConsumerRow): VNode {
  if (connection === null) return <span>inside node {node}</span>;
  const { name, address, user } = connection;
  return (
    <>
      <Name of={name || address} url={withQuery('/clients', { search: address })} />{' '}
      {user !== null && (
        <span class="muted">
          <Name of={user} />
        </span>
      )}
    </>
  );
}

function close({ id, name, address }: ConnectionRow): void {
  ask({
    title: 'Close this connection?',
    body: <p>Messages that the client at {address} holds go back to their queues. Most clients reconnect.</p>,
    action: {
      verb: 'Close connection',
      confirm: name || address,
      run: () => call('POST /v1/connection/close', { id }).then(() => `Closed the connection from ${address}.`),
    },
  });
}

function ConnectionList(): VNode {
  const polled = usePoll('GET /v1/connections', listRequest<ConnectionSort>());
  return (
    <List
      isWhole
      label="Connections"
      from={polled}
      idOf={({ id }) => id}
      empty="No client is connected."
      columns={[
        {
          label: 'Name',
          sort: 'name',
          cell: ({ name }) => (name ? <Name of={name} /> : <span class="muted">unnamed</span>),
        },
        { label: 'Protocol', sort: 'listener', class: 'minor', cell: ({ listener }) => <Badge>{listener}</Badge> },
        {
          label: 'User',
          sort: 'user',
          cell: ({ user }) => (user === null ? <span class="muted">anonymous</span> : <Name of={user} />),
        },
        { label: 'Address', sort: 'address', cell: ({ address }) => address },
        { label: 'Node', class: 'number minor', cell: ({ node }) => node },
        {
          label: 'Age',
          sort: 'connectedAt',
          class: 'number minor',
          cell: ({ connectedAt }) => since(connectedAt, polled.data!.at),
        },
        { label: 'In', sort: 'bytesInRate', class: 'number', cell: ({ bytesInRate }) => byteRate(bytesInRate) },
        { label: 'Out', sort: 'bytesOutRate', class: 'number', cell: ({ bytesOutRate }) => byteRate(bytesOutRate) },
        {
          label: 'Actions',
          class: 'control',
          cell: (row) => (
            <button type="button" class="danger" onClick={() => close(row)}>
              Close
            </button>
          ),
        },
      ]}
    />
  );
}

export function ConsumerList({ queue }: { queue?: string }): VNode {
  const polled = usePoll('GET /v1/consumers', { ...listRequest<ConsumerSort>(), queue });
  return (
    <List
      label="Consumers"
      from={polled}
      idOf={({ id }) => id}
      empty="No consumer is attached."
      columns={[
        { label: 'Client', cell: Holder },
        { label: 'Queue', sort: 'queue', cell: (row) => <Name of={row.queue} url={queueUrl(row.queue)} /> },
        { label: 'Tag', class: 'minor muted', cell: ({ tag }) => <Name of={tag || UNKNOWN} /> },
        { label: 'Prefetch', class: 'number minor', cell: ({ prefetch }) => (prefetch ? count(prefetch) : 'no limit') },
        { label: 'Held', sort: 'unacknowledged', class: 'number', cell: ({ unacknowledged }) => count(unacknowledged) },
        {
          label: 'Longest held',
          sort: 'heldSince',
          class: 'number',
          cell: ({ heldSince }) => since(heldSince, polled.data!.at),
        },
      ]}
    />
  );
}

function TransactionList(): VNode {
  const polled = usePoll('GET /v1/transactions', listRequest<'id' | 'startedAt'>());
  return (
    <List
      label="Transactions"
      from={polled}
      idOf={({ id }) => id}
      empty="No Kafka producer has an open transaction."
      columns={[
        { label: 'Transactional id', sort: 'id', cell: ({ id }) => <Name of={id} /> },
        { label: 'State', cell: ({ state }) => <Badge>{state}</Badge> },
        { label: 'Partitions', class: 'number', cell: ({ partitions }) => count(partitions.length) },
        {
          label: 'Open for',
          sort: 'startedAt',
          class: 'number',
          cell: ({ startedAt }) => since(startedAt, polled.data!.at),
        },
        { label: 'Timeout', class: 'number minor', cell: ({ timeoutMs }) => duration(timeoutMs) },
      ]}
    />
  );
}

export function Clients(): VNode {
  const tab = param('tab') ?? 'connections';
  return (
    <View title="Clients" about="Who is connected to any node, and what they hold.">
      <Tabs
        current={tab}
        tabs={[
          ['connections', 'Connections'],
          ['consumers', 'Queue consumers'],
          ['transactions', 'Transactions'],
        ]}
      />
      {tab === 'connections' && <ConnectionList />}
      {tab === 'consumers' && <ConsumerList />}
      {tab === 'transactions' && <TransactionList />}
    </View>
  );
}
