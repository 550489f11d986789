/** One queue. */
import type { VNode } from 'preact';
import { call, type HeaderValue, type QueueDetails } from '../api.js';
import { Chart } from '../components/chart.js';
import { ask } from '../components/dialog.js';
import { BodyFields, bodyOf, Field, HeadersField, headersOf, numberOf } from '../components/fields.js';
import { Card, Empty, Facts, Loaded, Stats, Tabs, View } from '../components/layout.js';
import { bytes, count, plural, rate, since } from '../format.js';
import { navigate, param, withQuery } from '../location.js';
import { usePoll } from '../polling.js';
import { quantityOf, written } from '../settings.js';
import { ConsumerList } from './clients.js';
import { Messages } from './messages.js';
import { QueueBadges } from './queues.js';

function publish(queue: string): void {
  ask({
    title: `Publish to ${queue}`,
    body: (
      <>
        <BodyFields />
        <HeadersField />
        <div class="row">
          <Field label="Content type" name="contentType" placeholder="None" />
          <Field label="Delay in seconds" name="delay" type="number" placeholder="None" />
          <Field label="Priority" name="priority" type="number" placeholder="None" />
        </div>
      </>
    ),
    action: {
      verb: 'Publish',
      async run(fields) {
        const { contentType, delay, priority } = fields;
        const options = { contentType, delayMs: numberOf(delay, 1000), priority: numberOf(priority) };
        await call('POST /v1/queue/publish', {
          queue,
          body: bodyOf(fields),
          headers: headersOf<HeaderValue>(fields),
          ...options,
        });
        return 'Published 1 message.';
      },
    },
  });
}

function purge({ name, label, counts }: QueueDetails): void {
  ask({
    title: 'Purge this queue?',
    body: (
      <p>
        This drops {count(counts?.ready)} ready and {count(counts?.delayed)} delayed messages, and cannot be undone.
        Held messages stay.
      </p>
    ),
    action: {
      verb: 'Purge',
      confirm: label,
      run: async () => `Purged ${plural((await call('POST /v1/queue/purge', { queue: name })).purged, 'message')}.`,
    },
  });
}

function remove({ name, label }: QueueDetails): void {
  ask({
    title: 'Delete this queue?',
    body: <p>This deletes the queue with its messages, and cancels its consumers. It cannot be undone.</p>,
    action: {
      verb: 'Delete',
      confirm: label,
      async run() {
        const { deleted } = await call('POST /v1/queue/delete', { queue: name });
        navigate('/queues');
        return `Deleted queue ${label} with ${plural(deleted, 'message')}.`;
      },
    },
  });
}

function Sections({ queue }: { queue: QueueDetails }): VNode {
  const { name, vhost, topic, at, counts, rights } = queue;
  const tab = param('tab') ?? 'ready';
  return (
    <>
      <Stats
        items={[
          ['Ready', count(counts?.ready)],
          ['Size', bytes(counts?.readyBytes)],
          ['Oldest', since(counts?.oldestAt, at)],
          ['In', rate(counts?.publishRate)],
          ['Out', rate(counts?.deliverRate)],
        ]}
      />
      <Tabs
        current={tab}
        tabs={[
          ['ready', 'Ready', count(counts?.ready)],
          ['delayed', 'Delayed', count(counts?.delayed)],
          ['held', 'Held', count(counts?.unacknowledged)],
          ['consumers', 'Consumers', count(counts?.consumers)],
          ['charts', 'Charts'],
          ['settings', 'Settings'],
        ]}
      />
      {(tab === 'ready' || tab === 'delayed' || tab === 'held') &&
        (topic !== undefined ? (
          <Empty>
            The messages of this stream are in the topic <a href={withQuery('/topic', { name: topic })}>{topic}</a>.
          </Empty>
        ) : rights.consume ? (
          <Messages key={tab} queue={queue} state={tab} />
        ) : (
          <Empty>Reading messages needs the right “consume” on this queue.</Empty>
        ))}
      {tab === 'consumers' && <ConsumerList queue={name} />}
      <div class="columns" hidden={tab !== 'charts'}>
        <Chart
          title="Depth"
          at={at}
          format={count}
          values={{ Ready: counts?.ready, Held: counts?.unacknowledged, Delayed: counts?.delayed }}
        />
        <Chart
          title="Rates"
          at={at}
          format={rate}
          values={{ Published: counts?.publishRate, Delivered: counts?.deliverRate, Acknowledged: counts?.ackRate }}
        />
      </div>
      {tab === 'settings' && (
        <div class="columns">
          <Card title="Settings">
            <Facts
              of={Object.entries(queue.settings).map(([key, value]): [string, string] => [
                key,
                written(value, quantityOf(key)),
              ])}
            />
          </Card>
          <Card title="AMQP arguments" aside={<a href={withQuery('/routing', { vhost, queue: name })}>Bindings</a>}>
            <Facts of={queue.arguments} />
          </Card>
        </div>
      )}
    </>
  );
}

export function Queue({ name }: { name: string }): VNode {
  const polled = usePoll('GET /v1/queue', { queue: name });
  const { data } = polled;
  const actions = data && data.kind !== 'internal' && (
    <>
      {data.rights.produce && (
        <button type="button" class="primary" onClick={() => publish(name)}>
          Publish
        </button>
      )}
      {data.rights.consume && data.topic === undefined && (
        <button type="button" class="danger" onClick={() => purge(data)}>
          Purge
        </button>
      )}
      {data.rights.admin && (
        <button type="button" class="danger" onClick={() => remove(data)}>
          Delete
        </button>
      )}
    </>
  );
  return (
    <View
      title={data?.label ?? name}
      up={['Queues', '/queues']}
      about={data && <QueueBadges {...data} />}
      actions={actions}
    >
      <Loaded from={polled} what="the queue">
        {(queue) => <Sections queue={queue} />}
      </Loaded>
    </View>
  );
}
