/** A topic's settings and partition count, and the cluster's defaults for new topics. */
import type { VNode } from 'preact';
import { call, type Settings, type TopicDetails } from '../api.js';
import { askFor, Button, type Input, shownValue } from '../components/form.js';
import { Card, Loaded, View } from '../components/layout.js';
import { type Column, Table } from '../components/table.js';
import { plural, visible } from '../format.js';
import { usePoll } from '../polling.js';
import { quantityOf } from '../settings.js';
import { deletesRecords, saveIfConfirmed } from './deleting-changes.js';

// biome-ignore format: a table
const ROWS: [name: string, label: string, kafkaName?: string, more?: Partial<Input>][] = [
  ['retentionMs', 'Retention time', 'retention.ms'],
  ['retentionBytes', 'Retention size', 'retention.bytes'],
  ['cleanup', 'Cleanup', 'cleanup.policy', { choices: ['delete', 'compact', 'compact,delete'] }],
  ['compression', 'Compression', 'compression.type', { choices: ['producer', 'none', 'gzip', 'snappy', 'lz4', 'zstd'] }],
  ['maxBatchBytes', 'Largest batch', 'max.message.bytes'],
  ['flush', 'Flush', undefined, { choices: ['sync', ['async', 'async (can lose records)'], ['none', 'none (can lose records)']] }],
  ['minInSyncReplicas', 'Minimum in-sync replicas', 'min.insync.replicas', { kind: 'count' }],
  ['uncleanRecovery', 'Unclean recovery', 'unclean.leader.election.enable', { choices: ['never', ['longest-log', 'longest-log (can lose records)']] }],
  ['segmentBytes', 'Segment size', 'segment.bytes'],
  ['segmentMs', 'Segment age', 'segment.ms'],
  ['segmentJitterMs', 'Segment age jitter', 'segment.jitter.ms'],
  ['indexIntervalBytes', 'Index interval', 'index.interval.bytes'],
  ['minCleanableDirtyRatio', 'Dirty ratio for compaction', 'min.cleanable.dirty.ratio', { kind: 'ratio' }],
  ['deleteRetentionMs', 'Tombstone retention', 'delete.retention.ms'],
  ['minCompactionLagMs', 'Minimum compaction lag', 'min.compaction.lag.ms'],
  ['maxCompactionLagMs', 'Maximum compaction lag', 'max.compaction.lag.ms'],
  ['producerIdExpirationMs', 'Producer id expiration', 'producer.id.expiration.ms'],
];

const TIERS = 'Set it to use the object store';

const SHARED = ROWS.map(
  ([name, label, alias, more]): Input => ({ name, label, alias, kind: quantityOf(name), ...more }),
);
/** Either of the first two makes the topic tiered. None of these can have a default for the cluster. */
const OWN: Input[] = [
  {
    name: 'localRetentionMs',
    label: 'Local retention time',
    alias: 'local.retention.ms',
    kind: 'duration',
    placeholder: TIERS,
  },
  {
    name: 'localRetentionBytes',
    label: 'Local retention size',
    alias: 'local.retention.bytes',
    kind: 'size',
    placeholder: TIERS,
  },
  { name: 'targetReplicas', label: 'Replicas to grow to', kind: 'count' },
];
const OF_TOPIC = [...SHARED, ...OWN];
const READ_ONLY: Input[] = [
  { name: 'offsets', label: 'Offsets' },
  { name: 'machine', label: 'State machine' },
];

function SettingsTable({ inputs, values, empty }: { inputs: Input[]; values: Settings; empty: string }): VNode {
  const columns: Column<Input>[] = [
    { label: 'Setting', cell: ({ label }) => label },
    { label: 'Value', cell: (input) => <b>{visible(shownValue(input, values[input.name]))}</b> },
    { label: 'In Kafka', class: 'muted', cell: ({ alias }) => alias && <code>{alias}</code> },
    { label: 'In Varve', class: 'muted minor', cell: ({ name }) => <code>{name}</code> },
  ];
  const rows = inputs.filter(({ name }) => (values[name] ?? null) !== null);
  return <Table label="Settings" rows={rows} columns={columns} idOf={({ name }) => name} empty={empty} />;
}

function edit(name: string, settings: Settings): void {
  askFor({
    title: `Settings of ${name}`,
    about: 'Write “7 days”, “500 MiB” or “no limit”.',
    inputs: OF_TOPIC.map((input) => (input.choices ? input : { placeholder: "Varve's default", ...input })),
    initial: settings,
    verb: 'Save',
    async run(_, changes) {
      const save = async (): Promise<string> => {
        await call('POST /v1/topic/alter', { topic: name, settings: changes });
        return `Changed ${plural(Object.keys(changes).length, 'setting')}.`;
      };
      // The topic may have grown, or been altered, while the form was open.
      const topic = await call('GET /v1/topic', { topic: name });
      return deletesRecords(topic, changes)
        ? saveIfConfirmed({ name, noun: 'record', most: topic.records, save })
        : save();
    },
  });
}

export function addPartitions({ name: topic, partitions: before }: TopicDetails): void {
  askFor<{ partitions: number }>({
    title: `Add partitions to ${topic}`,
    about: `It has ${plural(before, 'partition')}. Some keys will go to another partition from now on, and partitions cannot be removed.`,
    inputs: [{ name: 'partitions', label: 'New total', kind: 'count', required: true }],
    verb: 'Add',
    async run({ partitions }) {
      await call('POST /v1/topic/partitions', { topic, partitions });
      return `Topic ${topic} has ${plural(partitions, 'partition')}.`;
    },
  });
}

export function TopicSettings({ topic }: { topic: TopicDetails }): VNode {
  const mayEdit = topic.rights.admin && !topic.isInternal;
  return (
    <Card
      title="Settings"
      aside={mayEdit && <Button label="Edit settings" run={() => edit(topic.name, topic.settings)} />}
    >
      <SettingsTable inputs={[...OF_TOPIC, ...READ_ONLY]} values={topic.settings} empty="None." />
    </Card>
  );
}

function editDefaults(settings: Settings): void {
  askFor({
    title: 'Defaults for new topics',
    about: 'Write “7 days”, “500 MiB” or “no limit”.',
    inputs: SHARED.map((input) => ({ ...input, placeholder: 'Not set' })),
    initial: settings,
    verb: 'Save',
    async run(_, changes) {
      await call('POST /v1/topic-defaults', { settings: changes });
      return `Changed ${plural(Object.keys(changes).length, 'default')}.`;
    },
  });
}

export function TopicDefaults(): VNode {
  const polled = usePoll('GET /v1/topic-defaults', {});
  const settings = polled.data?.settings;
  return (
    <View
      title="Defaults for new topics"
      up={['Topics', '/topics']}
      about="A new topic gets these settings unless it names its own. Existing topics keep theirs."
      actions={settings && <Button label="Edit defaults" tone="primary" run={() => editDefaults(settings)} />}
    >
      <Card>
        <Loaded from={polled} what="the defaults">
          {(data) => <SettingsTable inputs={SHARED} values={data.settings} empty="No defaults are set." />}
        </Loaded>
      </Card>
    </View>
  );
}
