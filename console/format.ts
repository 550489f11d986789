/** Figures and names as text. */

type Figure = number | null | undefined;
export type Format = (value: Figure) => string;

export const UNKNOWN = '–';
const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 });

const known =
  (format: (value: number) => string): Format =>
  (value) =>
    value === null || value === undefined ? UNKNOWN : format(value);

export const count = known(WHOLE.format);
/** For a count that is taken from offsets, which compaction and transaction markers also use up. */
export const upTo = known((value) => (value === 0 ? '0' : `up to ${WHOLE.format(value)}`));
export const rate = known((value) => `${SHORT.format(value)}/s`);
export const percent = known((share) => `${Math.round(share * 100)}%`);
export const latency = known((ms) => `${Number(ms.toPrecision(2))} ms`);

export const bytes = known((value) => {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10));
  const scaled = value / 1024 ** power;
  return `${Number(scaled.toFixed(power > 0 && scaled < 100 ? 1 : 0))} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
});
export const byteRate = known((value) => `${bytes(value)}/s`);

export const duration = known((ms) => {
  const s = Math.max(0, Math.round(ms / 1000));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86_400) return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
  return `${Math.floor(s / 86_400)} d ${Math.floor(s / 3600) % 24} h`;
});

export const since = (then: Figure, now: number): string => (then ? duration(now - then) : UNKNOWN);

/** Formats a time in the browser's time zone. A producer may set a time outside the range of Date. */
export const time = known((ms) => {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? String(ms) : local.toISOString().replace('T', ' ').slice(0, -5);
});

export const plural = (n: number, noun: string): string => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;

const escaped = (char: string): string => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** Escapes control and text-reordering characters, with which one name could pass for another. */
export const visible = (text: string): string => text.replace(/[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu, escaped);

/** Like `visible`, but keeps line breaks and tabs. */
export const visibleLines = (text: string): string => text.replace(/[^\t\r\n]+/g, visible);

/** Formats a message from the node as a sentence: those begin in lower case and have no full stop. */
export const sentence = (text: string): string =>
  visible(text.charAt(0).toUpperCase() + text.slice(1)) + (/[.?!]$/.test(text) ? '' : '.');
