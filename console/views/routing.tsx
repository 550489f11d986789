/** AMQP exchanges and bindings, and where a routing key would lead. */
import { Fragment, type VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { call, type ExchangeRow, type HeaderValue, type RouteResult } from '../api.js';
import { Choice, Field, fieldsOf, headersOf } from '../components/fields.js';
import { Button } from '../components/form.js';
import { Badge, Card, Empty, Failure, Loaded, Name, View } from '../components/layout.js';
import { RightsNote, Table } from '../components/table.js';
import { count, plural } from '../format.js';
import { here, navigate, param, queueUrl, setParams, withQuery } from '../location.js';
import { type Polled, usePoll } from '../polling.js';
import { createBinding, createExchange, removeBinding, removeExchange } from './routing-forms.js';
import { RoutingPicture } from './routing-picture.js';

const LIMITS = { bindings: 100, exchanges: 1000 };
const POLL_MS = 5000;

/** Routes the exchange, key and headers in the URL. Empty without a key. */
function useTrial(vhost: string, attempt: number): Polled<RouteResult> {
  const [trial, setTrial] = useState<Polled<RouteResult>>({});
  const [exchange = '', routingKey, headers] = ['exchange', 'key', 'headers'].map(param);
  useEffect(() => {
    setTrial({});
    if (routingKey === undefined) return;
    const controller = new AbortController();
    const route = async (): Promise<RouteResult> =>
      call(
        'POST /v1/exchange/route',
        { vhost, exchange, routingKey, headers: headersOf<HeaderValue>({ headers }) },
        controller.signal,
      );
    route()
      .then(
        (data) => ({ data }),
        ({ message }: Error) => ({ error: message }),
      )
      .then((result) => controller.signal.aborted || setTrial(result));
    return () => controller.abort();
  }, [vhost, exchange, routingKey, headers, attempt]);
  return trial;
}

function Verdict({ queues, hidden }: RouteResult): VNode {
  if (queues.length + hidden === 0)
    return (
      <p class="notice warning">Reaches no queue: the message would be dropped, or returned if it is mandatory.</p>
    );
  return (
    <p class="notice ok">
      Reaches {plural(queues.length + hidden, 'queue')}:{' '}
      {queues.map(({ name, label }, i) => (
        <Fragment key={name}>
          {i > 0 && ', '}
          <Name of={label} url={queueUrl(name)} />
        </Fragment>
      ))}
      {hidden > 0 && ` (${hidden} that you may not see)`}
    </p>
  );
}

function Exchanges({ vhost, exchanges }: { vhost: string; exchanges: ExchangeRow[] }): VNode {
  const [source, queue, search] = ['source', 'queue', 'search'].map(param);
  const bindings = usePoll('GET /v1/bindings', { vhost, source, queue, search, limit: LIMITS.bindings }, POLL_MS);
  const [attempt, setAttempt] = useState(0);
  const [busiest] = useState(() => exchanges.toSorted((a, b) => b.bindings - a.bindings)[0]?.name);
  const trial = useTrial(vhost, attempt);
  function submit(event: SubmitEvent): void {
    event.preventDefault();
    setParams({ exchange: '', key: '', headers: undefined, ...fieldsOf(event.currentTarget) });
    setAttempt(attempt + 1);
  }
  const listed = bindings.data?.items ?? [];
  const isFiltered = (source ?? queue ?? search) !== undefined;
  return (
    <>
      <Card title="Try a routing key" aside={<span class="muted">Nothing is published</span>}>
        <form class="toolbar" onSubmit={submit}>
          <Choice
            label="Exchange"
            name="exchange"
            initial={param('exchange') ?? source ?? busiest}
            options={exchanges.map(({ name, type }) => [name, `${name || '(default)'} · ${type}`])}
          />
          <Field label="Routing key" name="key" initial={param('key')} />
          <Field label="Headers" name="headers" initial={param('headers')} placeholder='{"name": "value"}' />
          <button type="submit" class="primary">
            Try
          </button>
        </form>
        <div role="status">{trial.data && <Verdict {...trial.data} />}</div>
        {trial.error && <Failure message={trial.error} />}
      </Card>
      <Card
        title="Bindings"
        aside={isFiltered && <a href={here({ source: undefined, queue: undefined, search: undefined })}>Show all</a>}
      >
        <div class="toolbar">
          <input
            type="search"
            aria-label="Filter bindings"
            placeholder="Filter by exchange, key or queue"
            value={search ?? ''}
            onInput={({ currentTarget }) => setParams({ search: currentTarget.value || undefined })}
          />
          <div class="actions end">
            {listed.length > 0 && <Button label="Remove a binding" run={() => removeBinding(listed)} />}
            {exchanges.some(({ name }) => name !== '') && (
              <Button label="New binding" run={() => createBinding(vhost, exchanges, source || undefined)} />
            )}
          </div>
        </div>
        <Loaded from={bindings} what="bindings">
          {({ items, total }) => (
            <>
              {total > items.length && (
                <p class="notice warning">
                  These are {items.length} of {count(total)} bindings. Filter, or choose an exchange.
                </p>
              )}
              {total === 0 ? (
                <Empty>
                  {isFiltered ? 'No bindings match.' : 'No bindings yet.'} The default exchange reaches each queue by
                  its name.
                </Empty>
              ) : (
                <RoutingPicture bindings={items} exchanges={exchanges} reached={trial.data} />
              )}
            </>
          )}
        </Loaded>
      </Card>
      <Card title="Exchanges" aside={<Button label="New exchange" run={() => createExchange(vhost)} />}>
        <Table
          label="Exchanges"
          rows={exchanges}
          idOf={({ name }) => name}
          empty="There are no exchanges that you may see."
          columns={[
            {
              label: 'Name',
              cell: ({ name }) =>
                name ? <Name of={name} url={here({ source: name, queue: undefined })} /> : '(default)',
            },
            { label: 'Type', cell: ({ type }) => <Badge>{type}</Badge> },
            {
              label: 'Features',
              class: 'minor muted',
              cell: (row) => (
                <Name
                  of={[
                    row.durable ? 'durable' : 'transient',
                    row.autoDelete && 'auto-delete',
                    row.internal && 'internal',
                    ...Object.entries(row.arguments).map(([name, value]) => `${name}: ${JSON.stringify(value)}`),
                  ]
                    .filter(Boolean)
                    .join(', ')}
                />
              ),
            },
            { label: 'Bindings', class: 'number', cell: (row) => count(row.bindings) },
            {
              label: 'Actions',
              class: 'control',
              cell: (row) =>
                !/^(amq\.|$)/.test(row.name) && <Button label="Remove" tone="danger" run={() => removeExchange(row)} />,
            },
          ]}
        />
      </Card>
    </>
  );
}

function VirtualHost({ vhost }: { vhost: string }): VNode {
  return (
    <Loaded from={usePoll('GET /v1/exchanges', { vhost, limit: LIMITS.exchanges }, POLL_MS)} what="exchanges">
      {({ items, total }) => (
        <>
          {total > items.length && (
            <p class="notice warning">
              Only the first {count(items.length)} of {count(total)} exchanges are listed.
            </p>
          )}
          <Exchanges vhost={vhost} exchanges={items} />
        </>
      )}
    </Loaded>
  );
}

export function Routing(): VNode {
  const vhost = param('vhost') ?? '/';
  const vhosts = usePoll('GET /v1/vhosts', {}, POLL_MS).data?.vhosts ?? [];
  const chooser = vhosts.length > 1 && (
    <Choice
      label="Virtual host"
      name="vhost"
      initial={vhost}
      options={vhosts.map((name) => [name, name])}
      onChoose={(name) => navigate(withQuery('/routing', { vhost: name }))}
    />
  );
  return (
    <View title="Routing" about="How AMQP exchanges lead to queues." actions={chooser}>
      <RightsNote what="exchanges and queues" />
      <VirtualHost key={vhost} vhost={vhost} />
    </View>
  );
}
