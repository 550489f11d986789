/** Dialogs that are described by a list of inputs, and the button that opens one. */
import type { ComponentChildren, VNode } from 'preact';
import { parseQuantity, type Quantity, written } from '../settings.js';
import { ask } from './dialog.js';
import { Choice, Field, type Fields } from './fields.js';

export interface Input {
  name: string;
  label: string;
  /** Another name for it, such as Kafka's. */
  alias?: string;
  /** Default: text, without the spaces around it. 'exact' keeps them. */
  kind?: Quantity | 'exact' | 'password' | 'flag' | 'json';
  /** Values, or pairs of a value and its label. */
  choices?: (string | [value: string, label: string])[];
  placeholder?: string;
  required?: boolean;
  /** Takes a whole row. */
  isWide?: boolean;
}

interface Form<Values> {
  title: string;
  about?: ComponentChildren;
  inputs: Input[];
  initial?: object;
  verb: string;
  /**
   * @param values an empty field is left out
   * @param changes only the fields that were edited, so that concurrent changes of others are kept. An emptied one is null
   * @returns what happened, for the toast
   */
  run(values: Values, changes: Record<string, string | number | null>): Promise<string>;
}

export function shownValue({ kind }: Input, value: unknown): string {
  return value === undefined || value === null ? '' : written(value, isQuantity(kind) ? kind : undefined);
}

function isQuantity(kind: Input['kind']): kind is Quantity {
  return kind !== undefined && !['exact', 'password', 'flag', 'json'].includes(kind);
}

function read({ label, kind, choices }: Input, text = ''): unknown {
  if (kind === 'flag') return text !== '';
  if (kind === 'exact' || kind === 'password' || choices) return text || undefined;
  if (text.trim() === '') return undefined;
  try {
    return kind === undefined ? text.trim() : kind === 'json' ? JSON.parse(text) : parseQuantity(text, kind);
  } catch (error) {
    throw new Error(
      `${label}: ${kind === 'json' ? 'expected JSON, as in {"name": "value"}' : (error as Error).message}`,
    );
  }
}

function Control({ input, value }: { input: Input; value: unknown }): VNode {
  const { name, alias, kind, choices, placeholder, required } = input;
  if (kind === 'flag') {
    return (
      <label class="check">
        <input type="checkbox" name={name} defaultChecked={value === true} />
        {input.label}
      </label>
    );
  }
  const label = (
    <>
      {input.label} {alias && <code>{alias}</code>}
    </>
  );
  const field = { label, name, initial: shownValue(input, value) };
  if (choices === undefined) {
    const secret = kind === 'password' && ({ type: 'password', autocomplete: 'new-password' } as const);
    return <Field {...field} autocomplete="off" {...secret} placeholder={placeholder} required={required} />;
  }
  const options = choices.map((each): [string, string] => (typeof each === 'string' ? [each, each] : each));
  return <Choice {...field} options={placeholder === undefined ? options : [['', placeholder], ...options]} />;
}

export function askFor<Values>({ title, about, inputs, initial = {}, verb, run }: Form<Values>): void {
  const before = new Map(Object.entries(initial));
  const submit = async (fields: Fields): Promise<string> => {
    const values = inputs.map((input) => [input.name, read(input, fields[input.name])] as const);
    const changes = values.filter(([name, value]) => value !== (before.get(name) ?? undefined));
    return run(
      Object.fromEntries(values.filter(([, value]) => value !== undefined)) as Values,
      Object.fromEntries(changes.map(([name, value]) => [name, (value ?? null) as string | number | null])),
    );
  };
  const body = (
    <>
      {about && <p>{about}</p>}
      <div class="inputs">
        {inputs.map((input) => (
          <div key={input.name} class={input.isWide ? 'whole' : undefined}>
            <Control input={input} value={before.get(input.name)} />
          </div>
        ))}
      </div>
    </>
  );
  ask({ title, body, action: { verb, run: submit } });
}

/** @param name must be typed, for what cannot simply be added again */
export function askToRemove(what: string, about: string, remove: () => Promise<unknown>, name?: string): void {
  const run = async (): Promise<string> => {
    await remove();
    return `Removed ${what}.`;
  };
  ask({ title: `Remove ${what}?`, body: <p>{about}</p>, action: { verb: 'Remove', confirm: name, run } });
}

export function Button({ label, tone, run }: { label: string; tone?: 'primary' | 'danger'; run(): void }): VNode {
  return (
    <button type="button" class={tone} onClick={run}>
      {label}
    </button>
  );
}
