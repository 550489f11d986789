/** Cluster health, with advice for each problem. */
import type { VNode } from 'preact';
import type { Advice, NodeRow, Overview } from '../api.js';
import { Chart } from '../components/chart.js';
import { Badge, Bar, Card, Loaded, Name, Stats, View } from '../components/layout.js';
import { type Column, Table } from '../components/table.js';
import {
  byteRate,
  bytes,
  count,
  duration,
  latency,
  percent,
  plural,
  rate,
  sentence,
  since,
  UNKNOWN,
} from '../format.js';
import { groupUrl, queueUrl } from '../location.js';
import { usePoll } from '../polling.js';

const HEADLINES = { ok: 'All is well', warning: 'Needs attention', critical: 'Needs action now' };
const NO_LEADER = 'Unknown, while partitions have no leader.';

export function NodeState({ node: { status, process } }: { node: NodeRow }): VNode {
  if (process !== null && process !== 'running')
    return <Badge tone={process === 'starting' ? 'warning' : 'critical'}>{process}</Badge>;
  if (status === null) return <Badge tone="critical">no answer</Badge>;
  return status.notReadyBecause.length > 0 ? <Badge tone="warning">not ready</Badge> : <Badge tone="ok">ready</Badge>;
}

function Disk({ node }: { node: NodeRow }): VNode {
  const disk = node.status?.disk;
  if (!disk) return <span>{UNKNOWN}</span>;
  const used = 1 - disk.freeBytes / disk.totalBytes;
  return (
    <span class="gauge">
      <Bar share={used} tone={used > 0.9 ? 'critical' : 'neutral'} />
      {bytes(disk.freeBytes)} free
    </span>
  );
}

function MemoryAccount({ node }: { node: NodeRow }) {
  const account = node.status?.memoryAccount;
  if (!account) return null;
  const share = account.usedBytes / account.limitBytes;
  const holders = account.holders.filter((each) => each.bytes > 0).map((each) => `${each.name}: ${bytes(each.bytes)}`);
  return (
    <span class="gauge" title={[`Limit: ${bytes(account.limitBytes)}`, ...holders].join('\n')}>
      <Bar share={Math.min(share, 1)} tone={account.alarm === '' ? 'neutral' : 'critical'} />
      {percent(share)}
    </span>
  );
}

function fsync(status: NodeRow['status'], figure: 'meanMs' | 'p99Ms'): string {
  return status?.fsync === null ? 'idle' : latency(status?.fsync[figure]);
}

const NODE_COLUMNS: Column<NodeRow>[] = [
  { label: 'Node', cell: ({ id }) => <a href={`/cluster?node=${id}`}>Node {id}</a> },
  { label: 'State', cell: (node) => <NodeState node={node} /> },
  { label: 'Disk', cell: (node) => <Disk node={node} /> },
  { label: 'Fsync mean', class: 'number minor', cell: ({ status }) => fsync(status, 'meanMs') },
  { label: 'Fsync p99', class: 'number', cell: ({ status }) => fsync(status, 'p99Ms') },
  { label: 'Event loop', class: 'number minor', cell: ({ status }) => percent(status?.eventLoopUtilization) },
  { label: 'CPU', class: 'number minor', cell: ({ status }) => percent(status?.cpu) },
  { label: 'Memory', class: 'number minor', cell: ({ status }) => bytes(status?.memoryBytes) },
  { label: 'Memory limit', class: 'minor', cell: (node) => <MemoryAccount node={node} /> },
  { label: 'Leaders', class: 'number minor', cell: ({ status }) => count(status?.leaders) },
  { label: 'Uptime', class: 'number minor', cell: ({ status }) => duration(status?.uptimeMs) },
];

function subjectUrl(subject: NonNullable<Advice['subject']>): string {
  if (subject.type === 'queue') return queueUrl(subject.name);
  if (subject.type === 'group') return groupUrl(subject);
  return subject.type === 'node' ? `/cluster?node=${subject.id}` : '/cluster?unhealthy=true';
}

/** Includes internal partitions, as the cluster view does. */
const partitionsOf = (counts: Overview['counts']): number => counts.partitions + counts.internalPartitions;

function Health({ health, advice, nodes, counts }: Overview): VNode {
  return (
    <section class={`health ${health}`}>
      <h2 aria-live="polite">{HEADLINES[health]}</h2>
      {advice.length === 0 && (
        <p>
          {plural(nodes.length, 'node')} ready, and {plural(partitionsOf(counts), 'partition')} with every replica in
          sync.
        </p>
      )}
      {advice.map(({ problem, action, subject }, i) => (
        <p key={i}>
          <b>{sentence(problem)}</b> {sentence(action)}{' '}
          {subject && <a href={subjectUrl(subject)}>Show the {subject.type}</a>}
        </p>
      ))}
    </section>
  );
}

function UnknownHealth(): VNode {
  return (
    <section class="health neutral">
      <h2>Health is unknown</h2>
    </section>
  );
}

export function Moves({ total, items }: Overview['moves']): VNode | null {
  if (total === 0) return null;
  return (
    <Card title="Replica moves" aside={<span class="muted">{count(total)} in all</span>}>
      <Table
        label="Replica moves"
        rows={items}
        idOf={({ topic, partition, reason }) => `${topic} ${partition} ${reason}`}
        empty=""
        columns={[
          { label: 'Partition', cell: ({ topic, partition }) => <Name of={`${topic}-${partition}`} /> },
          { label: 'Nodes', cell: ({ from, to }) => `${from.join(', ')} → ${to.join(', ')}` },
          { label: 'Reason', class: 'minor', cell: ({ reason }) => reason.replace('-', ' ') },
          { label: 'Size', class: 'number minor', cell: (move) => bytes(move.bytes || null) },
          { label: 'State', cell: ({ obstacle }) => <Name of={obstacle ? `waiting: ${obstacle}` : 'under way'} /> },
        ]}
      />
    </Card>
  );
}

function Backlogs({ laggingGroups, deepestQueues, unknown, at }: Overview): VNode {
  const gauge = (value: number, max: number): VNode => (
    <span class="gauge">
      {count(value)}
      <Bar share={value / max} />
    </span>
  );
  return (
    <div class="columns">
      <Card title="Worst lag" aside={<a href="/groups?sort=lag&descending=true">All groups</a>}>
        <Table
          label="Worst lag"
          rows={laggingGroups}
          idOf={(group) => groupUrl(group)}
          empty={unknown.includes('groups') ? NO_LEADER : 'No consumer group is behind.'}
          columns={[
            { label: 'Group', cell: (group) => <Name of={group.name} url={groupUrl(group)} /> },
            { label: 'Members', class: 'number minor', cell: ({ members }) => count(members) },
            { label: 'Lag', class: 'number', cell: ({ lag }) => gauge(lag!, laggingGroups[0]!.lag!) },
          ]}
        />
      </Card>
      <Card title="Deepest queues" aside={<a href="/queues?sort=ready&descending=true">All queues</a>}>
        <Table
          label="Deepest queues"
          rows={deepestQueues}
          idOf={({ name }) => name}
          empty={unknown.includes('queues') ? NO_LEADER : 'No message is waiting in a queue.'}
          columns={[
            { label: 'Queue', cell: ({ name }) => <Name of={name} url={queueUrl(name)} /> },
            { label: 'Oldest', class: 'number minor', cell: ({ counts }) => since(counts?.oldestAt, at) },
            {
              label: 'Ready',
              class: 'number',
              cell: ({ counts }) => gauge(counts!.ready, deepestQueues[0]!.counts!.ready),
            },
          ]}
        />
      </Card>
    </div>
  );
}

export function OverviewView(): VNode {
  const polled = usePoll('GET /v1/overview', {});
  return (
    <View title="Overview">
      <Loaded from={polled} what="the overview">
        {(overview) => {
          const { at, counts, rates, nodes, unknown } = overview;
          const known = (list: 'groups' | 'queues'): string =>
            unknown.includes(list) && counts[list] === 0 ? UNKNOWN : count(counts[list]);
          return (
            <>
              {polled.error ? <UnknownHealth /> : <Health {...overview} />}
              <Stats
                items={[
                  ['Topics', count(counts.topics), '/topics'],
                  [
                    `Partitions (${count(counts.internalPartitions)} internal)`,
                    count(partitionsOf(counts)),
                    '/cluster',
                  ],
                  ['Groups', known('groups'), '/groups'],
                  ['Queues', known('queues'), '/queues'],
                  ['Connections', count(counts.connections), '/clients'],
                ]}
              />
              <div class="columns">
                <Chart
                  title="Messages"
                  at={at}
                  format={rate}
                  values={{
                    'Into topics': rates.records,
                    'Into queues': rates.published,
                    'Out of queues': rates.delivered,
                  }}
                />
                <Chart
                  title="Client traffic"
                  at={at}
                  format={byteRate}
                  values={{ In: rates.bytesIn, Out: rates.bytesOut }}
                />
              </div>
              <Card title="Nodes">
                <Table
                  label="Nodes"
                  rows={nodes}
                  columns={NODE_COLUMNS}
                  idOf={({ id }) => id}
                  empty="No node is known yet."
                />
              </Card>
              <Moves {...overview.moves} />
              <Backlogs {...overview} />
            </>
          );
        }}
      </Loaded>
    </View>
  );
}
