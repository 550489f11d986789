/** Tells a failed failover as one story: its steps, and between them what happened to the record that the anomaly is about. */
import type { Operation } from '../checker/operation.js';
import { type PlayedStep, stepLines } from './player.js';

export interface StoryEvent {
  /** When the event happened, on the clock of `performance.now()`. */
  readonly time: number;
  readonly text: string;
}

/** The most events in a story, so that a broker that repeats a record without end does not flood the report. */
const EVENTS_MAX = 30;
const INDENT = ' '.repeat(9);

/**
 * The outcome of a record's send, and each read of it or of another record at its offset.
 * @param times the time of each operation of the history
 */
export function eventsOf(value: string, history: readonly Operation[], times: readonly number[]): StoryEvent[] {
  const events: StoryEvent[] = [];
  const offsets = new Set<number>();
  for (const [i, operation] of history.entries()) {
    const tell = (text: string): void => void events.push({ time: times[i]!, text });
    if (operation.op === 'send' && operation.value === value) {
      const { outcome, offset, note } = operation;
      if (offset !== undefined) offsets.add(offset);
      const place = offset === undefined ? '' : ` at offset ${offset}`;
      tell(`"${value}" is ${outcome === 'ok' ? `acknowledged${place}` : 'not acknowledged'} by ${note}`);
    } else if (operation.op === 'poll') {
      // A consumer's name ends with the node through which it reads.
      const reader = `node ${String(operation.consumer).split('-').at(-1)}`;
      for (const [offset, served] of operation.records ?? []) {
        if (served === value) offsets.add(offset);
        if (offsets.has(offset))
          tell(`${reader} serves "${served}" at offset ${offset}${served === value ? '' : ' instead'}`);
      }
    }
  }
  if (events.length <= EVENTS_MAX) return events;
  return [...events.slice(0, EVENTS_MAX), { ...events[EVENTS_MAX]!, text: `${events.length - EVENTS_MAX} more reads` }];
}

/** The numbered steps, each followed by the events that happened before the next one began. */
export function storyLines(steps: readonly PlayedStep[], events: readonly StoryEvent[]): string[] {
  return [
    ...stepLines(steps).map((text, i) => ({ time: steps[i]!.began, text })),
    ...events.map(({ time, text }) => ({ time, text: `${INDENT}> ${text}` })),
  ]
    .sort((a, b) => a.time - b.time)
    .map(({ text }) => text);
}
