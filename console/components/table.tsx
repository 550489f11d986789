/** Tables, and lists that the node searches, sorts and pages. */
import { type ComponentChildren, createContext, type VNode } from 'preact';
import { useContext } from 'preact/hooks';
import type { ListRequest, Page } from '../api.js';
import { count, visible } from '../format.js';
import { numberParam, param, setParams } from '../location.js';
import type { Polled } from '../polling.js';
import { Card, Empty, Loaded, type Parent } from './layout.js';

const PAGE_SIZE = 50;

export interface Column<Row> {
  label: string;
  cell(row: Row): ComponentChildren;
  /** The API's name for this order. */
  sort?: string;
  /** 'number': aligned right. 'minor': left out on a phone. 'wide': takes the spare room. 'control': no visible label. */
  class?: string;
}

interface TableProps<Row> {
  label: string;
  rows: Row[];
  columns: Column<Row>[];
  idOf(row: Row): string | number;
  empty: ComponentChildren;
}

function Heading<Row>({ column: { label, sort, class: classes } }: { column: Column<Row> }): VNode {
  const isSorted = sort !== undefined && param('sort') === sort;
  const isDescending = param('descending') === 'true';
  const descending = isSorted ? !isDescending : classes?.includes('number');
  const choose = (): void => setParams({ sort, descending: descending || undefined, page: undefined });
  return (
    <th scope="col" class={classes} aria-sort={isSorted ? (isDescending ? 'descending' : 'ascending') : undefined}>
      {sort ? (
        <button type="button" onClick={choose}>
          {label}
        </button>
      ) : (
        <span>{label}</span>
      )}
    </th>
  );
}

export function Scroller({ label, children }: Parent & { label: string }): VNode {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: a keyboard can scroll only what has the focus
    <section class="scroller" aria-label={label} tabIndex={0}>
      {children}
    </section>
  );
}

export function Table<Row>({ label, rows, columns, idOf, empty }: TableProps<Row>): VNode {
  if (rows.length === 0) return <Empty>{empty}</Empty>;
  return (
    <Scroller label={label}>
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <Heading key={column.label} column={column} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={idOf(row)}>
              {columns.map((column) => (
                <td key={column.label} class={column.class}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </Scroller>
  );
}

/** A `List`'s request, from the URL. The node validates it. */
export function listRequest<Sort extends string>(): ListRequest<Sort> {
  return {
    search: param('search'),
    sort: param('sort') as Sort | undefined,
    descending: param('descending') === 'true',
    offset: ((numberParam('page') ?? 1) - 1) * PAGE_SIZE,
    limit: PAGE_SIZE,
  };
}

/** A checkbox for a parameter of the URL. */
export function Toggle({ name, label }: { name: string; label: string }): VNode {
  return (
    <label class="check">
      <input
        type="checkbox"
        checked={param(name) === 'true'}
        onChange={({ currentTarget }) => setParams({ [name]: currentTarget.checked || undefined, page: undefined })}
      />
      {label}
    </label>
  );
}

/** `Session.isRestricted`. */
export const IsRestricted = createContext(false);

/** It stands whether or not anything is hidden, since the caller may not learn that. */
export function RightsNote({ what }: { what: string }): VNode | null {
  if (!useContext(IsRestricted)) return null;
  return <p class="notice neutral">ACLs are enforced: you see only the {what} that you have a right on.</p>;
}

interface ListProps<Row> extends Omit<TableProps<Row>, 'rows'>, Parent {
  from: Polled<Page<Row>>;
  /** Whoever may see the list sees all of it. */
  isWhole?: boolean;
}

/** `children` are further filters. */
export function List<Row>(props: ListProps<Row>): VNode {
  const { from, label, isWhole, children } = props;
  const search = param('search');
  const page = numberParam('page') ?? 1;
  const total = from.data?.total ?? 0;
  const pages = Math.max(1, Math.ceil(total / PAGE_SIZE));
  const what = label.toLowerCase();
  const unknown = from.data?.unreachable.length ? `Unknown: the nodes that answered have no such ${what}.` : '';
  const empty = page > pages ? 'This page is past the end.' : search && `No ${what} match “${visible(search)}”.`;
  return (
    <Card>
      <div class="toolbar">
        <input
          type="search"
          aria-label={`Filter ${what}`}
          placeholder={`Filter ${what}`}
          value={search ?? ''}
          onInput={({ currentTarget }) => setParams({ search: currentTarget.value || undefined, page: undefined })}
        />
        {children}
        {from.data && <span class="muted end">{count(total)} in all</span>}
      </div>
      {!isWhole && <RightsNote what={what} />}
      <Loaded from={from} what={what}>
        {({ items }) => <Table {...props} rows={items} empty={empty || unknown || props.empty} />}
      </Loaded>
      {(pages > 1 || page > 1) && (
        <footer>
          <span class="muted">
            Page {count(page)} of {count(pages)}
          </span>
          <button
            type="button"
            class="end"
            disabled={page <= 1}
            onClick={() => setParams({ page: Math.min(pages, page - 1) })}
          >
            Previous
          </button>
          <button type="button" disabled={page >= pages} onClick={() => setParams({ page: page + 1 })}>
            Next
          </button>
        </footer>
      )}
    </Card>
  );
}
