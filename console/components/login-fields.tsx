/** Logging in, for the login page and for the dialog of an anonymous session. */
import type { VNode } from 'preact';
import { call, events } from '../api.js';
import { Field, type Fields } from './fields.js';

export function LoginFields(): VNode {
  return (
    <>
      <Field label="User" name="user" required />
      <Field label="Password" name="password" type="password" required />
    </>
  );
}

export async function logIn({ user = '', password = '' }: Fields): Promise<string> {
  await call('POST /v1/login', { user, password });
  events.dispatchEvent(new Event('session'));
  return `Logged in as ${user}.`;
}
