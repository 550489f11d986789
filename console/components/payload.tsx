/** Keys and bodies: JSON formatted, other text as it is, and binary as hex. */
import type { ComponentChildren, VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { ShownPayload } from '../api.js';
import { bytes, visible, visibleLines } from '../format.js';
import { Badge } from './layout.js';
import { Scroller } from './table.js';

/** Display limits; more would stall the page. Each click shows `factor` times as much. The download has everything. */
const SHOWN = {
  preview: 200,
  first: 8 * 1024,
  factor: 4,
  json: 128 * 1024,
  text: 1024 * 1024,
  hex: 64 * 1024,
  depth: 32,
};
/** The last string of a first part may be unfinished. */
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;

function bytesOf({ encoding, data }: ShownPayload): Uint8Array<ArrayBuffer> {
  return encoding === 'utf8'
    ? new TextEncoder().encode(data)
    : Uint8Array.from(atob(data), (char) => char.charCodeAt(0));
}

const hex = (part: Uint8Array): string => Array.from(part, (byte) => byte.toString(16).padStart(2, '0')).join(' ');

/** Control characters are valid UTF-8, but hardly text. */
const isBinary = ({ encoding, data }: ShownPayload): boolean => encoding === 'base64' || /[^\P{Cc}\t\r\n]/u.test(data);

function hexDump(all: Uint8Array): string {
  const lines = [];
  for (let at = 0; at < all.length; at += 16) {
    const line = all.subarray(at, at + 16);
    const text = String.fromCharCode(...line).replace(/[^ -~]/g, '.');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex(line).padEnd(47)}  ${text}`);
  }
  return lines.join('\n');
}

function isJson({ encoding, data }: ShownPayload): boolean {
  try {
    return encoding === 'utf8' && data.length <= SHOWN.json && typeof JSON.parse(data) === 'object';
  } catch {
    return false;
  }
}

/** Works on the text, since parsing would round large numbers, reorder keys and drop repeated ones. */
function formatted(json: string): ComponentChildren[] {
  const tokens = json.match(JSON_TOKEN) ?? [];
  let depth = 0;
  const newline = (change: number): string => {
    depth += change;
    return `\n${'  '.repeat(Math.min(depth, SHOWN.depth))}`;
  };
  return tokens.map((token, i) => {
    if (token === '{' || token === '[') return token + newline(1);
    if (token === '}' || token === ']') return newline(-1) + token;
    if (token === ',') return token + newline(0);
    if (token === ':') return ': ';
    const kind = tokens[i + 1] === ':' ? 'key' : token.startsWith('"') ? 'string' : 'literal';
    return (
      <span key={i} class={`json-${kind}`}>
        {visibleLines(token)}
      </span>
    );
  });
}

export function textOf(payload: ShownPayload | null): string {
  if (payload === null) return 'null';
  return payload.encoding === 'utf8' ? payload.data : hex(bytesOf(payload));
}

/** One line, with the first match of `search` marked. */
export function Preview({ of, search = '' }: { of: ShownPayload | null; search?: string }): VNode {
  if (of === null || of.bytes === 0) return <span class="muted">{of ? 'empty' : 'null'}</span>;
  if (isBinary(of))
    return (
      <span class="preview">
        <Badge>hex</Badge> {hex(bytesOf(of).subarray(0, 48))}
      </span>
    );
  const line = (from: number, to: number): string => visible(of.data.slice(from, to).replace(/\s+/g, ' '));
  const lower = (text: string): string => text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
  const at = search === '' ? -1 : lower(of.data).indexOf(lower(search));
  if (at < 0) return <span class="preview">{line(0, SHOWN.preview)}</span>;
  const [start, end] = [Math.max(0, at - 30), at + search.length];
  return (
    <span class="preview">
      {start > 0 && '…'}
      {line(start, at)}
      <mark>{line(at, end)}</mark>
      {line(end, end + SHOWN.preview)}
    </span>
  );
}

function download(name: string, payload: ShownPayload): void {
  const href = URL.createObjectURL(new Blob([bytesOf(payload)], { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  URL.revokeObjectURL(href);
}

export function PayloadView({ label, of }: { label: string; of: ShownPayload | null }): VNode {
  return of === null ? (
    <h3>
      {label} <Badge>null</Badge>
    </h3>
  ) : (
    <Contents label={label} of={of} />
  );
}

function Contents({ label, of }: { label: string; of: ShownPayload }): VNode {
  const modes = useMemo(() => {
    if (isBinary(of)) return of.encoding === 'utf8' ? ['Hex', 'Text'] : ['Hex'];
    return isJson(of) ? ['JSON', 'Text', 'Hex'] : ['Text', 'Hex'];
  }, [of]);
  const [chosen, choose] = useState<string>();
  const mode = modes.find((each) => each === chosen) ?? modes[0];
  const [wanted, setWanted] = useState(SHOWN.first);
  const [length, most] = mode === 'Hex' ? [of.bytes, SHOWN.hex] : [of.data.length, SHOWN.text];
  const shown = Math.min(wanted, most);
  const contents = useMemo(() => {
    if (mode === 'Hex') return hexDump(bytesOf(of).subarray(0, shown));
    return (mode === 'JSON' ? formatted : visibleLines)(of.data.slice(0, shown));
  }, [of, mode, shown]);
  const isCut = of.isTruncated || length > shown;
  return (
    <div class="payload">
      <div class="actions">
        <h3>{label}</h3>
        <span class="muted">
          {bytes(of.bytes)}
          {isCut && ', of which only the start is shown'}
        </span>
        <span class="segments end">
          {modes.map((each) => (
            <button key={each} type="button" aria-pressed={each === mode} onClick={() => choose(each)}>
              {each}
            </button>
          ))}
        </span>
        {!of.isTruncated && (
          <button type="button" onClick={() => download(`${label.toLowerCase()}.bin`, of)}>
            Download
          </button>
        )}
      </div>
      <Scroller label={label}>
        <pre class={mode === 'Hex' ? 'hex' : undefined}>{contents}</pre>
      </Scroller>
      {!of.isTruncated && shown < Math.min(length, most) && (
        <button type="button" onClick={() => setWanted(shown * SHOWN.factor)}>
          Show more
        </button>
      )}
    </div>
  );
}
