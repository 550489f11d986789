/** The list of topics, and one topic. */
import type { VNode } from 'preact';
import { call, type Session, type TopicDetails, type TopicRow, type TopicSort } from '../api.js';
import { ask } from '../components/dialog.js';
import { BodyFields, bodyOf, Field, HeadersField, headersOf, numberOf } from '../components/fields.js';
import { Button } from '../components/form.js';
import { Badge, Card, Empty, Loaded, Name, Stats, Tabs, View } from '../components/layout.js';
import { type Column, List, listRequest, Table, Toggle } from '../components/table.js';
import { bytes, count, plural, rate, upTo } from '../format.js';
import { navigate, param, topicUrl } from '../location.js';
import { usePoll } from '../polling.js';
import { GroupList } from './groups.js';
import { Records } from './records.js';
import { addPartitions, TopicSettings } from './topic-settings.js';

function TopicState({ offline, underReplicated, records }: TopicRow): VNode {
  if (offline > 0) return <Badge tone="critical">{offline} offline</Badge>;
  if (records === null) return <Badge>unknown</Badge>;
  if (underReplicated > 0) return <Badge tone="warning">{underReplicated} under-replicated</Badge>;
  return <Badge tone="ok">in sync</Badge>;
}

const COLUMNS: Column<TopicRow>[] = [
  { label: 'Name', sort: 'name', cell: ({ name }) => <Name of={name} url={topicUrl(name)} /> },
  { label: 'State', cell: TopicState },
  { label: 'Partitions', sort: 'partitions', class: 'number minor', cell: (row) => count(row.partitions) },
  { label: 'Replicas', class: 'number minor', cell: (row) => row.replicas },
  { label: 'Records', sort: 'records', class: 'number', cell: (row) => upTo(row.records) },
  { label: 'Size', sort: 'sizeBytes', class: 'number minor', cell: (row) => bytes(row.sizeBytes) },
  { label: 'Rate', sort: 'rate', class: 'number minor', cell: (row) => rate(row.rate) },
];

const RANGE_COLUMNS: Column<TopicDetails['ranges'][number]>[] = [
  { label: 'Partition', cell: (row) => row.partition },
  { label: 'Leader', cell: ({ leader }) => (leader ? `Node ${leader}` : <Badge tone="critical">none</Badge>) },
  { label: 'Start offset', class: 'number', cell: (row) => count(row.start) },
  { label: 'End offset', class: 'number', cell: (row) => count(row.end) },
  { label: 'Size', class: 'number', cell: (row) => bytes(row.sizeBytes) },
];

function create(): void {
  ask({
    title: 'New topic',
    body: (
      <>
        <Field label="Name" name="topic" required />
        <div class="row">
          <Field label="Partitions" name="partitions" type="number" placeholder="Default" />
          <Field label="Replicas" name="replicas" type="number" placeholder="Default" />
        </div>
      </>
    ),
    action: {
      verb: 'Create',
      async run({ topic = '', partitions, replicas }) {
        await call('POST /v1/topic/create', { topic, partitions: numberOf(partitions), replicas: numberOf(replicas) });
        navigate(topicUrl(topic));
        return `Created topic ${topic}.`;
      },
    },
  });
}

function publish(topic: string): void {
  ask({
    title: `Publish to ${topic}`,
    body: (
      <>
        <div class="row">
          <Field label="Key" name="key" placeholder="None" />
          <Field label="Partition" name="partition" type="number" placeholder="By the key" />
        </div>
        <BodyFields />
        <HeadersField />
      </>
    ),
    action: {
      verb: 'Publish',
      async run(fields) {
        const { partition, offset } = await call('POST /v1/topic/publish', {
          topic,
          partition: numberOf(fields['partition']),
          key: fields['key'] === undefined ? null : { encoding: 'utf8', data: fields['key'] },
          value: bodyOf(fields),
          headers: headersOf<string>(fields),
        });
        return `Published to partition ${partition} at offset ${offset}.`;
      },
    },
  });
}

function remove({ name, records }: TopicDetails): void {
  const amount = records === null ? 'all its records' : `up to ${plural(records, 'record')}`;
  ask({
    title: 'Delete this topic?',
    body: <p>This deletes the topic and {amount} on every node. It cannot be undone.</p>,
    action: {
      verb: 'Delete',
      confirm: name,
      async run() {
        await call('POST /v1/topic/delete', { topic: name });
        navigate('/topics');
        return `Deleted topic ${name}.`;
      },
    },
  });
}

export function Topics({ session }: { session: Session }): VNode {
  const topics = usePoll('GET /v1/topics', { ...listRequest<TopicSort>(), internal: param('internal') === 'true' });
  return (
    <View
      title="Topics"
      about="Logs of Kafka, RocketMQ and Varve clients."
      actions={
        <>
          {session.isAdmin && (
            <a class="button" href="/topic-defaults">
              Defaults
            </a>
          )}
          <Button label="New topic" tone="primary" run={create} />
        </>
      }
    >
      <List
        label="Topics"
        from={topics}
        columns={COLUMNS}
        idOf={({ name }) => name}
        empty="There are no topics that you may see. Create one here, or from a client."
      >
        <Toggle name="internal" label="Show internal" />
      </List>
    </View>
  );
}

export function Topic({ name }: { name: string }): VNode {
  const polled = usePoll('GET /v1/topic', { topic: name });
  const { data } = polled;
  const tab = param('tab') ?? 'records';
  const actions = data && !data.isInternal && (
    <>
      {data.rights.produce && (
        <button type="button" class="primary" onClick={() => publish(name)}>
          Publish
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
    <View title={name} up={['Topics', '/topics']} actions={actions} about={data && <TopicState {...data} />}>
      <Loaded from={polled} what="the topic">
        {(topic) => (
          <>
            <Stats
              items={[
                ['Records', upTo(topic.records)],
                ['Rate', rate(topic.rate)],
                ['Size', bytes(topic.sizeBytes)],
                ['Partitions', count(topic.partitions)],
                ['Replicas', count(topic.replicas)],
              ]}
            />
            <Tabs
              current={tab}
              tabs={[
                ['records', 'Records'],
                ['partitions', 'Partitions'],
                ['groups', 'Groups'],
                ['settings', 'Settings'],
              ]}
            />
            {tab === 'records' &&
              (topic.rights.consume ? (
                <Records topic={topic} />
              ) : (
                <Empty>Reading records needs the right “consume” on this topic.</Empty>
              ))}
            {tab === 'partitions' && (
              <Card
                title="Partitions"
                aside={
                  topic.rights.admin &&
                  !topic.isInternal && <Button label="Add partitions" run={() => addPartitions(topic)} />
                }
              >
                <Table
                  label="Partitions"
                  rows={topic.ranges}
                  columns={RANGE_COLUMNS}
                  idOf={(row) => row.partition}
                  empty="No partitions."
                />
              </Card>
            )}
            {tab === 'groups' && <GroupList topic={name} />}
            {tab === 'settings' && <TopicSettings topic={topic} />}
          </>
        )}
      </Loaded>
    </View>
  );
}
