import { availableParallelism } from 'node:os';
import { expect, test } from 'vitest';
import { Authenticator } from '../../../src/listener/authenticator.js';
import { deriveCredential } from '../../../src/listener/scram.js';
import type { BrokerSecurity } from '../../../src/main.js';
import { holdHashing } from './held-hashing.js';

/** One iteration, so that a thousand logins take no time. */
const scram = { 'SCRAM-SHA-256': await deriveCredential('SCRAM-SHA-256', 'secret', undefined, 1) };
const authenticator = new Authenticator(
  { users: new Map([['alice', { scram }]]) } as unknown as BrokerSecurity,
  undefined,
);

test.each([
  ['SCRAM credentials', { scram }],
  ['a plain-text password', { password: 'secret' }],
])('with %s, 2,000 logins at once cost a hash for each thread, and each wrong password costs one', async (_, alice) => {
  const own = new Authenticator({ users: new Map([['alice', alice]]) } as unknown as BrokerSecurity, undefined);
  await Promise.all(Array.from({ length: 2000 }, () => own.checkPassword('alice', 'secret')));
  const { hashes } = own;
  expect(hashes).toBeGreaterThan(0);
  expect(hashes).toBeLessThanOrEqual(availableParallelism());
  const guesses = ['alice', 'alice', 'nobody'].map((name) =>
    own.checkPassword(name, 'guess').catch(({ code }) => code),
  );
  expect(await Promise.all(guesses)).toEqual(Array(3).fill('AUTHENTICATION_FAILED'));
  expect(own.hashes).toBe(hashes + 3);
});

test.each(['waits', 'is hashed'])('a change or removal of the user refuses a password that %s', async (when) => {
  for (const changed of [{ password: 'new' }, undefined]) {
    const users = new Map<string, object | undefined>([['alice', { scram }]]);
    const own = new Authenticator({ users } as unknown as BrokerSecurity, undefined);
    const release = when === 'waits' ? holdHashing() : undefined;
    const login = own.checkPassword('alice', 'secret');
    users.set('alice', changed);
    release?.();
    await expect(login).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED' });
  }
});

test('an unknown user gets a SCRAM challenge with a salt that is distinct and stable', async () => {
  const saltOf = async (user: string) => {
    const challenge = await authenticator.exchange('SCRAM-SHA-512', () => {}).step(Buffer.from(`n,,n=${user},r=x`));
    return /,s=([^,]+),i=4096$/.exec(challenge.toString())![1];
  };
  expect(await saltOf('nobody')).toBe(await saltOf('nobody'));
  expect(await saltOf('nobody')).not.toBe(await saltOf('somebody'));
});

test('a verified password is not hashed again until its user changes', async () => {
  const users = new Map<string, object>([['alice', { scram, isLoopbackOnly: true }]]);
  const own = new Authenticator({ users } as unknown as BrokerSecurity, undefined);
  const check = (password: string, from = '127.0.0.1') =>
    own.checkPassword('alice', password, { from }).catch(({ code }) => code);
  await check('secret');
  expect((await Promise.all(Array.from({ length: 1030 }, () => check('secret')))).filter(Boolean)).toEqual([]);
  expect(own.hashes).toBe(1);
  expect([await check('other'), await check('secret', '192.0.2.1')]).toEqual(Array(2).fill('AUTHENTICATION_FAILED'));
  users.set('alice', { password: 'other' });
  expect([await check('secret'), await check('other')]).toEqual(['AUTHENTICATION_FAILED', undefined]);
});
