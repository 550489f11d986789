/** HTML elements shared by all sections of the report. */

export function escapeHtml(text: string): string {
  return text.replace(/[&<>"']/g, (c) => `&#${c.charCodeAt(0)};`);
}

/** The semantic colours of the report ('one' is acks=1). The style sheet has a light and a dark variant of each. */
export type Tone = 'one' | 'sync' | 'async' | 'none' | 'floor' | 'bad' | 'good' | 'risky';

/** A collapsible section, omitted if it has no body. */
export interface Section {
  readonly title: string;
  readonly note?: string;
  readonly body: string;
}

export function sectionHtml({ title, note, body }: Section): string {
  const about = note === undefined ? '' : `<p class="note">${escapeHtml(note)}</p>`;
  return `<details><summary>${escapeHtml(title)}</summary>${about}${body}</details>`;
}

export function legend(entries: readonly (readonly [Tone, string])[]): string {
  return `<p class="legend">${entries.map(([tone, text]) => `<span><i class="${tone}"></i>${escapeHtml(text)}</span>`).join('')}</p>`;
}

export type DataCell = string | { readonly bad: string };

/** A table that scrolls horizontally on narrow screens, also by keyboard. */
export function table(
  name: string,
  head: readonly string[],
  rows: readonly (readonly DataCell[])[],
  leftColumns: number,
): string {
  const aligned = (i: number) => (i < leftColumns ? 'l' : '');
  const headCells = head.map((text, i) => `<th scope="col" class="${aligned(i)}">${escapeHtml(text)}</th>`).join('');
  const body = rows
    .map((cells) => `<tr>${cells.map((cell, i) => dataCell(cell, aligned(i), head[i] ?? '')).join('')}</tr>`)
    .join('\n');
  return (
    `<div class="scroll" tabindex="0" role="region" aria-label="${escapeHtml(name)}"><table><thead><tr>${headCells}</tr></thead>` +
    `<tbody>\n${body}\n</tbody></table></div>`
  );
}

/** A cell repeats its column's heading, which the style sheet shows where a row is too wide for the screen. */
function dataCell(cell: DataCell, align: string, heading: string): string {
  const [kind, text] = typeof cell === 'string' ? [align, cell] : [`${align} bad`, cell.bad];
  return `<td class="${kind}" data-heading="${escapeHtml(heading)}">${escapeHtml(text)}</td>`;
}
