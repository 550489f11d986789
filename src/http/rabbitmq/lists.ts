/** The query parameters of RabbitMQ's lists: `sort`, `sort_reverse`, `columns`, and with `page` also `page_size`, `name` and `use_regex`. */
import { PATTERN_COST_MAX, patternCost } from '../../brokers/kafka/coordinator/pattern.js';
import { compilePattern, loadPatterns, type Matcher } from '../../access/patterns.js';
import type { Pacer } from '../../concurrency/scheduler.js';
import { HttpError } from '../api/failures.js';
import { compare } from '../api/lists.js';
import { flag, integer, invalid, text } from '../api/parsers.js';
import type { Request } from './request.js';

const PAGE_SIZE = { default: 100, max: 500 };
const COLUMNS_MAX = 100;
const PARAMETER = text(1024);

type Query = Request['query'];

export async function listed(all: readonly object[], query: Query, pacer: Pacer): Promise<object> {
  if (query['page'] === undefined) return pacer.map(await sorted(all, query, pacer), projection(query));
  const page = integer(1)(query['page'], 'page');
  const size = integer(1, PAGE_SIZE.max)(query['page_size'] ?? PAGE_SIZE.default, 'page_size');
  const matches = await nameFilter(query, pacer);
  const filtered = await pacer.filter(all, (item) => matches(String(valueAt(item, ['name']) ?? '')));
  const pages = Math.ceil(filtered.length / size);
  if (page > Math.max(1, pages)) throw new HttpError(400, 'INVALID_ARGUMENT', 'page_out_of_range');
  const items = (await sorted(filtered, query, pacer)).slice((page - 1) * size, page * size);
  return {
    filtered_count: filtered.length,
    item_count: items.length,
    items: items.map(projection(query)),
    page,
    page_count: pages,
    page_size: size,
    total_count: all.length,
  };
}

/** Keeps only the `columns`, such as `name,message_stats.publish`. */
export function projection({ columns }: Query): (item: object) => object {
  if (!columns) return (item) => item;
  const paths = columns.split(',').map((column) => column.split('.'));
  if (paths.length > COLUMNS_MAX) throw invalid('columns', columns, `at most ${COLUMNS_MAX}`);
  return (item) => picked(item, paths) as object;
}

function picked(value: unknown, paths: readonly string[][]): unknown {
  if (typeof value !== 'object' || value === null || paths.some((path) => path.length === 0)) return value;
  if (Array.isArray(value)) return value.map((item) => picked(item, paths));
  const entries = Object.entries(value).flatMap(([key, field]) => {
    const rest = paths.filter(([first]) => first === key).map((path) => path.slice(1));
    return rest.length === 0 ? [] : [[key, picked(field, rest)]];
  });
  return Object.fromEntries(entries);
}

async function sorted(
  items: readonly object[],
  { sort, sort_reverse: reverse = 'false' }: Query,
  pacer: Pacer,
): Promise<object[]> {
  const paths = [...(sort ? [PARAMETER(sort, 'sort').split('.')] : []), ['vhost'], ['name']];
  const direction = flag(reverse, 'sort_reverse') ? -1 : 1;
  const keyed = await pacer.map(items, (item) => ({ item, keys: paths.map((path) => valueAt(item, path)) }));
  const inOrder = await pacer.sorted(keyed, (a, b) =>
    a.keys.reduce<number>((order, key, i) => order || compare(key, b.keys[i]!, direction), 0),
  );
  return inOrder.map(({ item }) => item);
}

function valueAt(item: object, path: readonly string[]): string | number | null {
  let value: unknown = item;
  for (const key of path) value = (value as Record<string, unknown> | null | undefined)?.[key];
  if (typeof value === 'boolean') return Number(value);
  return typeof value === 'string' || typeof value === 'number' ? value : null;
}

async function nameFilter({ name = '', use_regex: isPattern }: Query, pacer: Pacer): Promise<Matcher> {
  const wanted = PARAMETER(name, 'name').toLowerCase();
  if (isPattern !== 'true') return (each) => each.toLowerCase().includes(wanted);
  const pattern = `(?i)${name}`;
  // Bound the cost, since compiling and matching block the event loop.
  if (patternCost(pattern) > PATTERN_COST_MAX) throw invalid('name', name, 'a regular expression that repeats less');
  await loadPatterns([pattern]);
  await pacer.pace(10 * patternCost(pattern));
  try {
    return compilePattern(pattern);
  } catch (error) {
    throw invalid('name', name, `a regular expression in RE2's syntax (${(error as Error).message})`);
  }
}
