/** Form fields, and how their values are read. The browser holds the values, so a poll never disturbs typing. */
import type { ComponentChildren, VNode } from 'preact';
import type { Payload } from '../api.js';
import { visible } from '../format.js';

/** Values by field name. Empty fields are left out. */
export type Fields = Record<string, string | undefined>;

export function fieldsOf(form: EventTarget | null): Fields {
  const entries = [...new FormData(form as HTMLFormElement)];
  return Object.fromEntries(entries.filter(([, value]) => value !== '')) as Fields;
}

export const numberOf = (text: string | undefined, unit = 1): number | undefined =>
  text === undefined ? undefined : Number(text) * unit;

/** A ref that sets a control's value at first, and again whenever `initial` changes, as with the browser's Back button. */
const startingAt =
  (initial = '') =>
  (control: HTMLInputElement | HTMLSelectElement | null): void => {
    if (control === null || (control.dataset['initial'] ?? '') === initial) return;
    control.dataset['initial'] = initial;
    control.value = initial;
  };

interface FieldProps {
  label: ComponentChildren;
  name: string;
  initial?: string;
  placeholder?: string;
  required?: boolean;
}

export function Field({
  label,
  initial,
  type = 'text',
  ...input
}: FieldProps & {
  type?: 'text' | 'search' | 'password' | 'number' | 'datetime-local';
  autocomplete?: 'off' | 'new-password';
}): VNode {
  const limits = type === 'number' ? { min: 0 } : type === 'datetime-local' ? { step: 1 } : {};
  return (
    <label class={`field ${type}`}>
      <span>{label}</span>
      <input
        type={type as 'text'}
        ref={startingAt(initial)}
        autocapitalize="off"
        spellcheck={false}
        {...limits}
        {...input}
      />
    </label>
  );
}

export function Lines({ label, initial, ...area }: FieldProps & { rows: number }): VNode {
  return (
    <label class="field">
      <span>{label}</span>
      <textarea defaultValue={initial} spellcheck={false} {...area} />
    </label>
  );
}

interface ChoiceProps extends FieldProps {
  options: [value: string, label: string][];
  onChoose?(value: string): void;
}

export function Choice({ label, name, initial, options, onChoose }: ChoiceProps): VNode {
  return (
    <label class="field choice">
      <span>{label}</span>
      <select name={name} ref={startingAt(initial)} onChange={({ currentTarget }) => onChoose?.(currentTarget.value)}>
        {options.map(([value, text]) => (
          <option key={value} value={value}>
            {visible(text)}
          </option>
        ))}
      </select>
    </label>
  );
}

export function BodyFields({ initial }: { initial?: Payload }): VNode {
  return (
    <>
      <Lines label="Body" name="body" rows={8} initial={initial?.data} />
      <Choice
        label="Encoding"
        name="encoding"
        initial={initial?.encoding}
        options={[
          ['utf8', 'Text'],
          ['base64', 'Base64'],
        ]}
      />
    </>
  );
}

export function bodyOf({ encoding, body = '' }: Fields): Payload {
  return encoding === 'base64' ? { encoding, data: body.replace(/\s/g, '') } : { encoding: 'utf8', data: body };
}

export function HeadersField({ label = 'Headers', initial }: { label?: string; initial?: string }): VNode {
  return <Lines label={label} name="headers" rows={2} initial={initial} placeholder='{"name": "value"}' />;
}

/** The node checks the values. */
export function headersOf<Value>({ headers }: Fields): Record<string, Value> | undefined {
  try {
    return headers === undefined ? undefined : JSON.parse(headers);
  } catch {
    throw new Error('the headers are not JSON: write them as {"name": "value"}');
  }
}
