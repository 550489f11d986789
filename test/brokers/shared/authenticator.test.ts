import { expect, test } from 'vitest';
import { Authenticator } from '../../../src/brokers/shared/authenticator.js';
import { deriveCredential } from '../../../src/brokers/shared/scram.js';
import type { BrokerSecurity } from '../../../src/main.js';

/** One iteration, so that a thousand logins take no time. */
const scram = { 'SCRAM-SHA-256': await deriveCredential('SCRAM-SHA-256', 'secret', undefined, 1) };
const authenticator = new Authenticator(
  { users: new Map([['alice', { scram }]]) } as unknown as BrokerSecurity,
  undefined,
);

test('pending logins are limited, and later ones succeed again', async () => {
  const logins = Array.from({ length: 1030 }, () =>
    authenticator.checkPassword('alice', 'secret').catch(({ code }) => code),
  );
  expect((await Promise.all(logins)).filter(Boolean)).toEqual(Array(6).fill('OVERLOADED'));
  await authenticator.checkPassword('alice', 'secret');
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
    own.checkPassword('alice', password, from).catch(({ code }) => code);
  await check('secret');
  expect((await Promise.all(Array.from({ length: 1030 }, () => check('secret')))).filter(Boolean)).toEqual([]);
  expect([await check('other'), await check('secret', '192.0.2.1')]).toEqual(Array(2).fill('AUTHENTICATION_FAILED'));
  users.set('alice', { password: 'other' });
  expect([await check('secret'), await check('other')]).toEqual(['AUTHENTICATION_FAILED', undefined]);
});
