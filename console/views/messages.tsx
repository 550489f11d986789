/** The messages of a queue in one state. Browsing does not consume them. */
import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { call, type MessageState, type QueueDetails, type QueueMessage } from '../api.js';
import { ask } from '../components/dialog.js';
import { fieldsOf } from '../components/fields.js';
import { Badge, Card, Facts, Failure, Name } from '../components/layout.js';
import { PayloadView, Preview } from '../components/payload.js';
import { ScanStatus, SearchFields, searchRequest } from '../components/scan-controls.js';
import { type Column, Table } from '../components/table.js';
import { bytes, duration, since, time, UNKNOWN, visibleLines } from '../format.js';
import { queueUrl, setParams } from '../location.js';
import { useEventCount } from '../polling.js';
import { useScan } from '../scan.js';
import { Holder } from './clients.js';
import { editAndResend, redrive } from './redrive.js';

const ERROR_SHOWN = 60;
const EMPTY = {
  ready: 'No message is waiting.',
  delayed: 'No message is delayed.',
  held: 'No consumer holds an unacknowledged message.',
};

function MessageDetails({ queue, listed }: { queue: string; listed: QueueMessage }): VNode {
  const [whole, setWhole] = useState<QueueMessage>();
  const [error, setError] = useState<string>();
  useEffect(() => {
    call('GET /v1/queue/message', { queue, ref: listed.ref }).then(setWhole, ({ message }) => setError(message));
  }, []);
  const { ref, state, body, headers, properties, storedAt, redeliveries, protocol, deadLetter } = whole ?? listed;
  const origin = deadLetter && { origin: deadLetter.queue, reason: deadLetter.reason ?? 'unknown' };
  return (
    <>
      {error && <Failure message={error} />}
      {deadLetter && state === 'ready' && (
        <div class="actions">
          <button type="button" class="primary" onClick={() => redrive(queue, [ref])}>
            Redrive
          </button>
          <button type="button" disabled={!whole} onClick={() => editAndResend(queue, whole!)}>
            Edit and resend
          </button>
        </div>
      )}
      {deadLetter?.detail && (
        <>
          <h3>Error</h3>
          <pre>{visibleLines(deadLetter.detail)}</pre>
        </>
      )}
      <PayloadView label="Body" of={body} />
      <h3>Properties</h3>
      <Facts of={{ ...origin, stored: time(storedAt), redeliveries, ...(protocol && { protocol }), ...properties }} />
      <h3>Headers</h3>
      <Facts of={headers} />
    </>
  );
}

function stateColumns(state: MessageState, now: number): Column<QueueMessage>[] {
  const columns: Record<MessageState, Column<QueueMessage>[]> = {
    ready: [{ label: 'Stored', class: 'minor muted', cell: ({ storedAt }) => time(storedAt) }],
    delayed: [
      { label: 'Due in', cell: ({ dueAt }) => duration(dueAt! - now) },
      { label: 'Due at', class: 'minor muted', cell: ({ dueAt }) => time(dueAt) },
    ],
    held: [
      { label: 'Held for', cell: ({ held }) => since(held?.since, now) },
      {
        label: 'Held by',
        cell: ({ held }) =>
          held?.consumer ? <Holder {...held.consumer} /> : 'a single fetch, or a cancelled consumer',
      },
    ],
  };
  return columns[state];
}

const ORIGIN_COLUMNS: Column<QueueMessage>[] = [
  {
    label: 'Reason',
    cell: ({ deadLetter }) =>
      deadLetter?.reason ? (
        <Badge tone="warning">
          <Name of={deadLetter.reason} />
        </Badge>
      ) : (
        UNKNOWN
      ),
  },
  {
    label: 'Error',
    class: 'minor',
    cell: ({ deadLetter }) => deadLetter?.detail && <Name of={deadLetter.detail.slice(0, ERROR_SHOWN)} />,
  },
  {
    label: 'Origin',
    class: 'minor',
    cell: ({ deadLetter }) => (deadLetter ? <Name of={deadLetter.queue} url={queueUrl(deadLetter.queue)} /> : UNKNOWN),
  },
];

export function Messages({
  queue: { name: queue, at, counts, isDeadLetterTarget },
  state,
}: {
  queue: QueueDetails;
  state: MessageState;
}): VNode {
  const request = { queue, state, ...searchRequest() };
  const [refreshes, setRefreshes] = useState(0);
  const key = JSON.stringify([request, useEventCount(), refreshes]);
  const idOf = ({ ref }: QueueMessage): string => ref;
  const scan = useScan({
    key,
    idOf,
    async step(from, signal) {
      const { messages, cursor, scanned, remaining } = await call(
        'GET /v1/queue/messages',
        { ...request, cursor: from },
        signal,
      );
      return {
        items: messages,
        cursor: cursor ?? undefined,
        scanned,
        remaining: cursor === null ? 0 : Math.max(1, remaining),
      };
    },
  });
  const listedAt = useMemo(() => at, [key]);
  // Rows stay put while somebody reads them, but the list is read again once the queue has run empty, or has ceased to be so.
  const total = counts?.[state === 'held' ? 'unacknowledged' : state];
  useEffect(() => {
    const hasEmptied = total === 0 && scan.items.length > 0;
    const hasFilled = Boolean(total) && scan.items.length === 0 && request.search === undefined;
    if (scan.status !== 'running' && (hasEmptied || (hasFilled && scan.status === 'done'))) setRefreshes(refreshes + 1);
  }, [at]);
  const [selection, setSelection] = useState({ key, refs: [] as string[] });
  const selected = selection.key === key ? selection.refs : [];
  const select = (refs: string[]): void => setSelection({ key, refs });
  const canRedrive =
    state === 'ready' &&
    scan.items.length > 0 &&
    (isDeadLetterTarget || scan.items.some(({ deadLetter }) => deadLetter));

  const checkbox: Column<QueueMessage> = {
    label: 'Selected',
    class: 'control',
    cell: ({ ref }) => (
      <input
        type="checkbox"
        aria-label={`Select message ${ref}`}
        checked={selected.includes(ref)}
        onChange={({ currentTarget }) =>
          select(currentTarget.checked ? [...selected, ref] : selected.filter((each) => each !== ref))
        }
      />
    ),
  };
  const open = (message: QueueMessage): void =>
    ask({ title: 'Message', body: <MessageDetails queue={queue} listed={message} /> });
  const columns: Column<QueueMessage>[] = [
    ...(canRedrive ? [checkbox, ...ORIGIN_COLUMNS] : []),
    ...stateColumns(state, at),
    {
      label: 'Body',
      class: 'wide',
      cell: (message) => (
        <button type="button" class="open" onClick={() => open(message)}>
          <Preview of={message.body} search={request.search} />
        </button>
      ),
    },
    { label: 'Redeliveries', class: 'number minor muted', cell: ({ redeliveries }) => redeliveries },
    { label: 'Size', class: 'number minor muted', cell: ({ body }) => bytes(body.bytes) },
  ];

  function submit(event: SubmitEvent): void {
    event.preventDefault();
    setParams({ search: undefined, in: undefined, ...fieldsOf(event.currentTarget) });
    setRefreshes(refreshes + 1);
  }
  const empty =
    scan.status !== 'done' ? 'Nothing so far.' : request.search === undefined ? EMPTY[state] : 'No messages match.';
  return (
    <Card>
      <form class="toolbar" onSubmit={submit}>
        <SearchFields />
        <button type="submit" class="primary">
          Search
        </button>
        <button type="button" onClick={() => setRefreshes(refreshes + 1)}>
          Refresh
        </button>
        <span class="muted end">As of {time(listedAt)}</span>
      </form>
      {canRedrive && (
        <div class="toolbar">
          <label class="check">
            <input
              type="checkbox"
              checked={selected.length === scan.items.length}
              onChange={({ currentTarget }) => select(currentTarget.checked ? scan.items.map(idOf) : [])}
            />
            Select all shown
          </label>
          <button type="button" class="end" disabled={selected.length === 0} onClick={() => redrive(queue, selected)}>
            Redrive {selected.length} selected
          </button>
          <button type="button" onClick={() => redrive(queue)}>
            Redrive all
          </button>
        </div>
      )}
      <ScanStatus scan={scan} noun="message" />
      <Table label="Messages" rows={scan.items} columns={columns} idOf={idOf} empty={empty} />
    </Card>
  );
}
