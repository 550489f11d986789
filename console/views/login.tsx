/** The login form. The URL stays, so a link leads to its view afterwards. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { fieldsOf } from '../components/fields.js';
import { Failure } from '../components/layout.js';
import { LoginFields, logIn } from '../components/login-fields.js';

export function Login({ canLogIn }: { canLogIn: boolean }): VNode {
  const [error, setError] = useState<string>();
  function submit(event: SubmitEvent): void {
    event.preventDefault();
    logIn(fieldsOf(event.currentTarget)).catch((failure: Error) => setError(failure.message));
  }
  if (!canLogIn) return <Failure message="this listener has no users: connect with a client certificate" />;
  return (
    <form class="card" onSubmit={submit}>
      <h1 class="brand">
        <img src="/icon.svg" alt="" /> Log in to Varve
      </h1>
      <LoginFields />
      {error && <Failure message={error} />}
      <button type="submit" class="primary">
        Log in
      </button>
    </form>
  );
}
