/** Resets a group's offsets. The preview follows the form, and the reset sends the request that was previewed. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { call, type GroupDetails, type OffsetChange, type ResetRequest } from '../api.js';
import { ask } from '../components/dialog.js';
import { Choice, Field, type Fields, fieldsOf, numberOf } from '../components/fields.js';
import { Empty, Loaded, Name } from '../components/layout.js';
import { type Column, Table } from '../components/table.js';
import { count, plural, UNKNOWN, upTo } from '../format.js';
import { usePoll } from '../polling.js';

function effect({ previous, offset }: OffsetChange): string {
  if (previous === null) return UNKNOWN;
  if (previous === offset) return 'no change';
  return offset < previous ? `replays ${upTo(previous - offset)}` : `skips ${upTo(offset - previous)}`;
}

const COLUMNS: Column<OffsetChange>[] = [
  { label: 'Partition', cell: ({ topic, partition }) => <Name of={`${topic}-${partition}`} /> },
  { label: 'Now', class: 'number', cell: ({ previous }) => count(previous) },
  { label: 'After', class: 'number', cell: ({ offset }) => count(offset) },
  { label: 'Effect', class: 'number', cell: effect },
];

/** Undefined while the form is incomplete. */
function requestOf({ name, protocol }: GroupDetails, fields: Fields): ResetRequest | undefined {
  const { to = 'earliest', offset, time, topic, partition } = fields;
  const targets: Record<string, ResetRequest['to'] | undefined> = {
    earliest: 'earliest',
    latest: 'latest',
    offset: numberOf(offset),
    time: time ? { time: new Date(time).getTime() } : undefined,
  };
  const target = targets[to];
  return target === undefined
    ? undefined
    : { group: name, protocol, to: target, topic, partition: numberOf(partition) };
}

function ResetPreview({ request }: { request: ResetRequest }): VNode {
  return (
    <Loaded from={usePoll('POST /v1/group/reset', { ...request, dryRun: true })} what="the preview">
      {({ resets }) => (
        <Table
          label="Preview"
          rows={resets}
          columns={COLUMNS}
          idOf={(row) => `${row.topic} ${row.partition}`}
          empty="Nothing would change."
        />
      )}
    </Loaded>
  );
}

function ResetForm({ group }: { group: GroupDetails }): VNode {
  const [fields, setFields] = useState<Fields>({});
  const request = requestOf(group, fields);
  const read = ({ target }: Event): void => setFields(fieldsOf((target as HTMLInputElement).form));
  return (
    <>
      {group.members !== 0 && (
        <p class="notice warning">
          Stop the group's consumers first:{' '}
          {group.members === null
            ? 'Varve cannot tell whether one runs, and it would fail at its next commit.'
            : 'a group with members cannot be reset.'}
        </p>
      )}
      <div class="row" onInput={read}>
        <Choice
          label="Move to"
          name="to"
          options={[
            ['earliest', 'The beginning'],
            ['latest', 'The end'],
            ['time', 'A time'],
            ['offset', 'An offset'],
          ]}
        />
        {fields['to'] === 'time' && <Field label="Local time" name="time" type="datetime-local" required />}
        {fields['to'] === 'offset' && <Field label="Offset" name="offset" type="number" required />}
        <Choice
          label="Topic"
          name="topic"
          options={[['', 'All'], ...group.topics.map((topic): [string, string] => [topic, topic])]}
        />
        {fields['topic'] && <Field label="Partition" name="partition" type="number" placeholder="All" />}
      </div>
      {request ? (
        <ResetPreview key={JSON.stringify(request)} request={request} />
      ) : (
        <Empty>Fill in the {fields['to']} to see a preview.</Empty>
      )}
    </>
  );
}

export function resetOffsets(group: GroupDetails): void {
  ask({
    title: 'Reset offsets',
    body: <ResetForm group={group} />,
    action: {
      verb: 'Reset',
      confirm: group.name,
      async run(fields) {
        const { resets } = await call('POST /v1/group/reset', requestOf(group, fields)!);
        return `Reset ${plural(resets.length, 'offset')}.`;
      },
    },
  });
}
