/** What a process tells systemd when it runs as a service: that it has started, and the priority of its log lines. */
import { execFile } from 'node:child_process';
import { fstatSync } from 'node:fs';
import { promisify } from 'node:util';

/** The syslog priorities of pino's levels. The journal reads them from the start of a line, and removes them: sd-daemon(3). */
const PRIORITIES: Readonly<Record<number, string>> = { 20: '<7>', 30: '<6>', 40: '<4>', 50: '<3>' };
const ERROR_LEVEL = 50;

/** Whether standard error goes to the journal. A child process inherits the variable, so the stream is compared: systemd.exec(5). */
function logsToJournal(): boolean {
  const stream = process.env['JOURNAL_STREAM'];
  if (stream === undefined) return false;
  const { dev, ino } = fstatSync(2, { bigint: true });
  return stream === `${dev}:${ino}`;
}

/** Wraps the destination of a JSON log, so that `journalctl -p warning` finds its warnings. */
export function withPriorities(destination: { write(line: string): unknown }): { write(line: string): unknown } {
  if (!logsToJournal()) return destination;
  const priorityOf = (line: string): string => PRIORITIES[Number(/^\{"level":(\d+)/.exec(line)?.[1])] ?? '';
  return { write: (line) => destination.write(priorityOf(line) + line) };
}

/** The prefix of the line that says why the process ends. */
export function errorPriority(): string {
  return logsToJournal() ? PRIORITIES[ERROR_LEVEL]! : '';
}

/**
 * Ends the start of a unit with `Type=notify`. Node.js cannot send to a Unix datagram socket, so systemd's own program does, which is
 * why the unit has `NotifyAccess=all`.
 */
export async function notifyReady(): Promise<void> {
  if (process.env['NOTIFY_SOCKET'] !== undefined) await promisify(execFile)('systemd-notify', ['--ready']);
}
