/** The lists of queues and of dead-letter queues. */
import type { VNode } from 'preact';
import { call, newName, type QueueCounts, type QueueRow, type QueueSort, type Session } from '../api.js';
import { ask } from '../components/dialog.js';
import { Field, numberOf } from '../components/fields.js';
import { Badge, Name, View } from '../components/layout.js';
import { type Column, List, listRequest, Toggle } from '../components/table.js';
import { count, type Format, rate, since } from '../format.js';
import { navigate, param, queueUrl } from '../location.js';
import { usePoll } from '../polling.js';

const NO_ENGINE = 'This node runs no queues. Start it with an AMQP, ActiveMQ or RocketMQ listener.';

export function QueueBadges({ vhost, kind, isExclusive, isDeadLetterTarget, topic, counts }: QueueRow): VNode {
  return (
    <>
      {vhost !== '/' && (
        <Badge>
          vhost <Name of={vhost} />
        </Badge>
      )}
      {topic !== undefined && <Badge>stream</Badge>}
      {kind !== 'queue' && <Badge>{kind}</Badge>}
      {isExclusive && <Badge>exclusive</Badge>}
      {isDeadLetterTarget && <Badge tone={counts?.ready ? 'warning' : 'neutral'}>dead letters</Badge>}
      {counts === null && <Badge tone="critical">no leader</Badge>}
    </>
  );
}

function figure(
  label: string,
  sort: QueueSort & keyof QueueCounts,
  format: Format,
  classes = 'number minor',
): Column<QueueRow> {
  return {
    label,
    sort,
    class: classes,
    cell: ({ counts }) => <span class={counts?.[sort] ? undefined : 'muted'}>{format(counts?.[sort])}</span>,
  };
}

const NAME: Column<QueueRow> = {
  label: 'Name',
  sort: 'name',
  cell: (queue) => (
    <>
      <Name of={queue.label} url={queueUrl(queue.name)} /> <QueueBadges {...queue} />
    </>
  ),
};

const COLUMNS = [
  NAME,
  figure('Ready', 'ready', count, 'number'),
  figure('Held', 'unacknowledged', count, 'number'),
  figure('Delayed', 'delayed', count),
  figure('Consumers', 'consumers', count),
  figure('In', 'publishRate', rate),
  figure('Out', 'deliverRate', rate),
];

function create(): void {
  ask({
    title: 'New queue',
    body: (
      <>
        <Field label="Name" name="queue" required />
        <div class="row">
          <Field label="TTL in seconds" name="ttl" type="number" placeholder="No limit" />
          <Field label="Max length" name="maxLength" type="number" placeholder="No limit" />
          <Field label="Max deliveries" name="maxDeliveries" type="number" placeholder="No limit" />
        </div>
        <Field label="Dead-letter queue" name="deadLetterQueue" placeholder="None" />
      </>
    ),
    action: {
      verb: 'Create',
      async run({ queue: typed, ttl, maxLength, maxDeliveries, deadLetterQueue }) {
        const queue = newName(typed);
        const limits = {
          ttlMs: numberOf(ttl, 1000),
          maxLength: numberOf(maxLength),
          maxDeliveries: numberOf(maxDeliveries),
        };
        const { isNew } = await call('POST /v1/queue/create', { queue, deadLetterQueue, ...limits });
        navigate(queueUrl(queue));
        return isNew ? `Created queue ${queue}.` : `Queue ${queue} exists already.`;
      },
    },
  });
}

export function Queues({ session: { features } }: { session: Session }): VNode {
  const queues = usePoll('GET /v1/queues', { ...listRequest<QueueSort>(), internal: param('internal') === 'true' });
  const actions = features.queues && (
    <button type="button" class="primary" onClick={create}>
      New queue
    </button>
  );
  return (
    <View title="Queues" about="Queues and subscriptions of AMQP, JMS, STOMP and MQTT clients." actions={actions}>
      <List
        label="Queues"
        from={queues}
        columns={COLUMNS}
        idOf={({ name }) => name}
        empty={features.queues ? 'There are no queues that you may see. Create one here, or from a client.' : NO_ENGINE}
      >
        <Toggle name="internal" label="Show internal" />
      </List>
    </View>
  );
}

export function DeadLetters({ session: { features } }: { session: Session }): VNode {
  const order = param('sort') === undefined ? ({ sort: 'ready', descending: true } as const) : {};
  const queues = usePoll('GET /v1/queues', { ...listRequest<QueueSort>(), ...order, deadLetters: true });
  const columns: Column<QueueRow>[] = [
    { ...NAME, cell: (queue) => NAME.cell({ ...queue, isDeadLetterTarget: false }) },
    figure('Dead letters', 'ready', count, 'number'),
    { label: 'Oldest', class: 'number', cell: ({ counts }) => since(counts?.oldestAt, queues.data!.at) },
    figure('Arriving', 'publishRate', rate),
  ];
  return (
    <View title="Dead letters" about="Open a queue to see why its messages failed, and to send them back.">
      <List
        label="Dead-letter queues"
        from={queues}
        columns={columns}
        idOf={({ name }) => name}
        empty={features.queues ? 'No queue is the dead-letter target of another.' : NO_ENGINE}
      />
    </View>
  );
}
