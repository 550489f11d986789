/** Bindings as a picture: a row for each, with its exchange on the left and its destination on the right. */
import type { VNode } from 'preact';
import type { BindingRow, ExchangeRow, RouteResult } from '../api.js';
import { Scroller } from '../components/table.js';
import { visible } from '../format.js';
import { here, queueUrl } from '../location.js';

const ROW = 44;
const BOX = { width: 260, height: 34 };
const X = { source: 1, key: 380, destination: 760, end: 1022 };

const cut = (text: string, length: number): string => (text.length > length ? `${text.slice(0, length - 1)}…` : text);
const middle = (row: number): number => (row + 0.5) * ROW;
const destinationOf = ({ queue, destination }: BindingRow): string =>
  queue === null ? `exchange ${destination}` : `queue ${queue}`;

function curve(x1: number, y1: number, x2: number, y2: number): string {
  return `M${x1} ${y1}C${(x1 + x2) / 2} ${y1} ${(x1 + x2) / 2} ${y2} ${x2} ${y2}`;
}

/** Puts each box level with the middle one of its bindings. A row has one binding, so boxes never overlap. */
function boxes(
  bindings: BindingRow[],
  idOf: (binding: BindingRow) => string,
): Map<string, { binding: BindingRow; y: number }> {
  const rows = new Map<string, number[]>();
  for (const [row, binding] of bindings.entries()) rows.set(idOf(binding), [...(rows.get(idOf(binding)) ?? []), row]);
  const middleRows = [...rows].map(([id, all]) => [id, all[(all.length - 1) >> 1]!] as const);
  return new Map(middleRows.map(([id, row]) => [id, { binding: bindings[row]!, y: middle(row) }]));
}

function conditionOf({ routingKey, arguments: given }: BindingRow, type: string | undefined): string {
  if (type === 'fanout') return 'every message';
  if (type === 'x-consistent-hash') return `weight ${routingKey}`;
  if (type === 'x-modulus-hash') return 'an equal share';
  if (type === 'headers')
    return Object.entries(given)
      .map(([name, value]) => `${name}=${JSON.stringify(value)}`)
      .join(' ');
  return routingKey || '(empty key)';
}

function Box(props: { x: number; y: number; name: string; note: string; url: string; class: string }): VNode {
  const { x, y, note, url } = props;
  const name = visible(props.name);
  return (
    <a href={url} class={props.class}>
      <title>{`${name} (${note})`}</title>
      <rect x={x} y={y - BOX.height / 2} width={BOX.width} height={BOX.height} rx={8} />
      <text x={x + 12} y={y}>
        {cut(name, 23)}
      </text>
      <text x={x + BOX.width - 12} y={y} class="note">
        {cut(note, 9)}
      </text>
    </a>
  );
}

interface PictureProps {
  bindings: BindingRow[];
  exchanges: ExchangeRow[];
  reached: RouteResult | undefined;
}

export function RoutingPicture({ bindings, exchanges, reached }: PictureProps): VNode {
  const types = new Map(exchanges.map(({ name, type }) => [name, type]));
  const sources = boxes(bindings, ({ source }) => source);
  const destinations = boxes(bindings, destinationOf);
  const exchangeBox = (name: string) => ({
    name,
    note: types.get(name) ?? 'exchange',
    url: here({ source: name, queue: undefined }),
    class: 'exchange',
  });
  const queueBox = (name: string, queue: string) => {
    const isReached = reached?.queues.some((each) => each.name === queue);
    return {
      name,
      note: isReached ? 'reached' : 'queue',
      url: queueUrl(queue),
      class: isReached ? 'reached' : 'queue',
    };
  };
  return (
    <Scroller label="Picture of the bindings">
      <svg class="routing" viewBox={`0 0 ${X.end} ${bindings.length * ROW}`}>
        <title>Exchanges, their bindings and their destinations</title>
        {bindings.map((binding, row) => {
          const y = middle(row);
          const condition = visible(conditionOf(binding, types.get(binding.source)));
          return (
            <g key={row} class="binding">
              <title>{`${visible(binding.source)} to ${visible(binding.destination)}: ${condition}`}</title>
              <path d={curve(X.source + BOX.width, sources.get(binding.source)!.y, X.key, y)} />
              <path d={curve(X.key + BOX.width, y, X.destination, destinations.get(destinationOf(binding))!.y)} />
              <rect x={X.key} y={y - 13} width={BOX.width} height={26} rx={13} />
              <text x={X.key + BOX.width / 2} y={y}>
                {cut(condition, 32)}
              </text>
            </g>
          );
        })}
        {[...sources].map(([name, { y }]) => (
          <Box key={name} x={X.source} y={y} {...exchangeBox(name)} />
        ))}
        {[...destinations].map(
          ([
            id,
            {
              binding: { destination, queue },
              y,
            },
          ]) => (
            <Box
              key={id}
              x={X.destination}
              y={y}
              {...(queue === null ? exchangeBox(destination) : queueBox(destination, queue))}
            />
          ),
        )}
      </svg>
    </Scroller>
  );
}
