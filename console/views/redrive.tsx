/** Sends dead letters back, as they are or edited. */
import { call, type HeaderValue, type QueueMessage, type RedriveResult } from '../api.js';
import { ask } from '../components/dialog.js';
import { BodyFields, bodyOf, Field, HeadersField, headersOf } from '../components/fields.js';
import { plural } from '../format.js';

const REFS_PER_REQUEST = 500;

/** @param refs undefined: all */
async function* steps(queue: string, to: string | undefined, refs: string[] | undefined): AsyncIterable<RedriveResult> {
  for (let at = 0; refs !== undefined && at < refs.length; at += REFS_PER_REQUEST) {
    yield call('POST /v1/queue/redrive', { queue, to, refs: refs.slice(at, at + REFS_PER_REQUEST) });
  }
  for (let cursor: string | null | undefined; refs === undefined && cursor !== null; ) {
    const result: RedriveResult = await call('POST /v1/queue/redrive', { queue, to, cursor });
    cursor = result.cursor;
    yield result;
  }
}

export function redrive(queue: string, refs?: string[]): void {
  ask({
    title: refs ? `Redrive ${plural(refs.length, 'message')}` : 'Redrive all messages',
    body: (
      <>
        <p>
          {refs ? 'Each message' : 'Every ready message, whether or not it matches the search,'} leaves this queue once
          its target has stored it.
        </p>
        <Field label="Target queue" name="to" placeholder="The queue that each came from" />
      </>
    ),
    action: {
      verb: 'Redrive',
      confirm: refs ? undefined : queue,
      async run({ to }, signal, report) {
        if (to === queue) throw new Error('the messages are in this queue already: name another, or none');
        let [moved, skipped, reason] = [0, 0, ''];
        const summary = (): string => `Moved ${plural(moved, 'message')}.`;
        for await (const step of steps(queue, to, refs)) {
          moved += step.moved;
          skipped += step.skipped.length;
          reason ||= step.skipped[0]?.reason ?? '';
          report(summary());
          if (signal.aborted) break;
        }
        if (skipped > 0)
          throw new Error(`${summary()} ${plural(skipped, 'message')} stayed, the first because: ${reason}`);
        return summary();
      },
    },
  });
}

/** Only what was edited is sent: a text area changes line ends, and JSON does not have all the types of headers. */
export function editAndResend(queue: string, { ref, body, headers, deadLetter }: QueueMessage): void {
  ask({
    title: 'Edit and resend',
    body: (
      <>
        <BodyFields initial={body} />
        <HeadersField initial={JSON.stringify(headers, null, 2)} />
        <Field label="Target queue" name="to" placeholder={deadLetter?.queue} />
        <p class="muted">The edited copy replaces this dead letter.</p>
      </>
    ),
    action: {
      verb: 'Resend',
      async run(fields) {
        const edited = bodyOf(fields);
        const isSame = edited.encoding === body.encoding && edited.data === body.data.replace(/\r\n?/g, '\n');
        const wanted = headersOf<HeaderValue>(fields) ?? {};
        const changes = [
          ...Object.keys(headers)
            .filter((name) => !Object.hasOwn(wanted, name))
            .map((name) => [name, null]),
          ...Object.entries(wanted).filter(([name, value]) => headers[name] !== value),
        ];
        const { to } = await call('POST /v1/queue/resend', {
          queue,
          ref,
          to: fields['to'],
          body: isSame ? undefined : edited,
          headers: Object.fromEntries(changes),
        });
        return `Resent to ${to}.`;
      },
    },
  });
}
