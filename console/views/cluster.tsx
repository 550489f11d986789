/** Nodes, leaders and replicas. In `varve dev`, also faults. */
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { call, type Fault, type NodeRow, type Page, type PartitionReplicas, type Session } from '../api.js';
import { ask } from '../components/dialog.js';
import { Choice } from '../components/fields.js';
import { Badge, Card, Empty, Facts, Loaded, Name, View } from '../components/layout.js';
import { type Column, List, listRequest, Toggle } from '../components/table.js';
import { count, duration, percent, time, UNKNOWN } from '../format.js';
import { here, numberParam, param, topicUrl } from '../location.js';
import { usePoll } from '../polling.js';
import { Moves, NodeState } from './overview.js';

const ELECTIONS_KEPT = 8;

const FAULTS: Record<Fault, { verb: string; done: string; effect: string }> = {
  kill: { verb: 'Kill', done: 'Killed', effect: 'Its process ends at once, and stays down until you restart it.' },
  freeze: {
    verb: 'Freeze',
    done: 'Froze',
    effect: 'Its process stops with its connections open, until you resume it.',
  },
  restart: { verb: 'Restart', done: 'Restarted', effect: 'It starts from its data, and catches up with the leaders.' },
  resume: { verb: 'Resume', done: 'Resumed', effect: 'It goes on where it stopped, and catches up with the leaders.' },
};
const OFFERED: Record<string, Fault[]> = { running: ['freeze', 'kill'], killed: ['restart'], frozen: ['resume'] };

const labelOf = ({ topic, partition }: PartitionReplicas): string => `${topic}-${partition}`;
const isHarmful = (fault: Fault): boolean => fault === 'kill' || fault === 'freeze';

/** @param elsewhere the address of another node's console, if this node serves the page */
function inject(node: number, fault: Fault, elsewhere: string | undefined): void {
  const { verb, done, effect } = FAULTS[fault];
  ask({
    title: `${verb} node ${node}?`,
    body: (
      <>
        <p>{effect}</p>
        {elsewhere && (
          <p class="notice warning">
            This node serves the page. To watch the election, use{' '}
            <a href={`${location.protocol}//${elsewhere}/cluster`}>the console at {elsewhere}</a>.
          </p>
        )}
      </>
    ),
    action: {
      verb,
      confirm: isHarmful(fault) ? `node ${node}` : undefined,
      run: () => call('POST /v1/node/fault', { node, fault }).then(() => `${done} node ${node}.`),
    },
  });
}

function moveLeader(row: PartitionReplicas): void {
  const { topic, partition, leader, replicas } = row;
  const options = replicas
    .filter(({ node, isInSync }) => isInSync && node !== leader)
    .map(({ node }): [string, string] => [`${node}`, `Node ${node}`]);
  ask({
    title: `Move the leader of ${labelOf(row)}`,
    body: (
      <>
        <p>Node {leader} leads now. Writes wait for a moment, and nothing is lost.</p>
        <Choice label="New leader" name="node" options={options} />
      </>
    ),
    action: {
      verb: 'Move',
      run: ({ node }) =>
        call('POST /v1/partition/leader', { topic, partition, node: Number(node) }).then(
          () => `Node ${node} leads ${labelOf(row)}.`,
        ),
    },
  });
}

function Replicas({ leader, replicas }: PartitionReplicas): VNode[] {
  return replicas.map(({ node, isInSync, lag }) => (
    <Badge key={node} tone={lag === null ? 'critical' : !isInSync ? 'warning' : node === leader ? 'ok' : 'neutral'}>
      <b>{node}</b> ·{' '}
      {lag === null ? 'no answer' : node === leader ? 'leader' : `${isInSync ? '' : 'out of sync, '}lag ${count(lag)}`}
    </Badge>
  ));
}

const COLUMNS: Column<PartitionReplicas>[] = [
  { label: 'Partition', sort: 'topic', cell: (row) => <Name of={labelOf(row)} url={topicUrl(row.topic)} /> },
  {
    label: 'Leader',
    sort: 'leader',
    cell: ({ leader }) => (leader ? `Node ${leader}` : <Badge tone="critical">none</Badge>),
  },
  { label: 'Replicas', cell: Replicas },
  { label: 'Epoch', class: 'number minor', cell: ({ epoch }) => epoch },
  {
    label: 'Actions',
    class: 'control',
    cell: (row) => (
      <button
        type="button"
        disabled={!row.leader || !row.replicas.some(({ node, isInSync }) => isInSync && node !== row.leader)}
        onClick={() => moveLeader(row)}
      >
        Move leader
      </button>
    ),
  },
];

function NodeCard({
  node,
  isController,
  elsewhere,
}: {
  node: NodeRow;
  isController: boolean;
  elsewhere?: string;
}): VNode {
  const { id, rack, status, process, listeners, partitions } = node;
  const facts = {
    leads: status ? `${count(partitions.led)} of ${count(partitions.held)} partitions` : UNKNOWN,
    'event loop busy': percent(status?.eventLoopUtilization),
    uptime: duration(status?.uptimeMs),
    version: status?.version ?? UNKNOWN,
    ...(rack && { rack }),
    ...(status?.notReadyBecause.length && { 'not ready': status.notReadyBecause.join('; ') }),
  };
  return (
    <Card
      title={`Node ${id}`}
      aside={
        <span>
          {isController && <Badge>controller</Badge>}
          <NodeState node={node} />
        </span>
      }
    >
      <Facts of={facts} />
      <details>
        <summary>Listeners</summary>
        <Facts of={listeners} />
      </details>
      {process !== null && (
        <footer>
          {OFFERED[process]?.map((fault) => (
            <button
              key={fault}
              type="button"
              class={isHarmful(fault) ? 'danger' : 'primary'}
              aria-label={`${FAULTS[fault].verb} node ${id}`}
              onClick={() => inject(id, fault, elsewhere)}
            >
              {FAULTS[fault].verb}
            </button>
          ))}
        </footer>
      )}
    </Card>
  );
}

/** The changes of leader between one poll and the next. */
function Elections({ page }: { page: Page<PartitionReplicas> | undefined }): VNode {
  const leaders = useRef(new Map<string, number>());
  const [changes, setChanges] = useState<{ at: number; label: string; from: number; to: number }[]>([]);
  useEffect(() => {
    if (page === undefined) return;
    const seen = page.items.map((row) => ({
      at: page.at,
      label: labelOf(row),
      from: leaders.current.get(labelOf(row)) ?? row.leader,
      to: row.leader,
    }));
    leaders.current = new Map(seen.map(({ label, to }) => [label, to]));
    setChanges((before) => [...seen.filter(({ from, to }) => from !== to), ...before].slice(0, ELECTIONS_KEPT));
  }, [page]);
  const name = (node: number): string => (node ? `node ${node}` : 'no leader');
  return (
    <Card title="Elections">
      <div role="log" class="log">
        {changes.length === 0 && (
          <Empty>None of the partitions below has changed its leader since you opened this page.</Empty>
        )}
        {changes.map(({ at, label, from, to }) => (
          <p key={`${at} ${label} ${to}`}>
            <span class="muted">{time(at).slice(11)}</span> <Name of={label} />: {name(from)} → <b>{name(to)}</b>
          </p>
        ))}
      </div>
    </Card>
  );
}

export function Cluster({ session }: { session: Session }): VNode {
  const node = numberParam('node');
  const overview = usePoll('GET /v1/overview', {});
  const partitions = usePoll('GET /v1/partitions', {
    ...listRequest<'topic' | 'leader'>(),
    node,
    unhealthy: param('unhealthy') === 'true',
  });
  const own = session.cluster?.node;
  return (
    <View
      title="Cluster"
      about={
        session.features.faults
          ? 'This is a development cluster: kill or freeze a node, and watch the others take over.'
          : 'Nodes, leaders and replicas.'
      }
    >
      <Loaded from={overview} what="the nodes">
        {({ nodes, controller }) => {
          const other = nodes.find(({ id, status, listeners }) => id !== own && status && listeners['http'])?.listeners[
            'http'
          ];
          return (
            <div class="columns narrow">
              {nodes.map((row) => (
                <NodeCard
                  key={row.id}
                  node={row}
                  isController={row.id === controller}
                  elsewhere={row.id === own ? other : undefined}
                />
              ))}
            </div>
          );
        }}
      </Loaded>
      {overview.data && <Moves {...overview.data.moves} />}
      <Elections page={partitions.data} />
      <List
        isWhole
        label="Partitions"
        from={partitions}
        columns={COLUMNS}
        idOf={labelOf}
        empty="There are no such partitions."
      >
        <Toggle name="unhealthy" label="Only unhealthy" />
        {node !== undefined && (
          <span>
            On node {node}. <a href={here({ node: undefined })}>Show all</a>
          </span>
        )}
      </List>
    </View>
  );
}
