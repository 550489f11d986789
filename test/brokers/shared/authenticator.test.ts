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

test('the logins that wait are limited, and later ones succeed again', async () => {
  const logins = Array.from({ length: 1030 }, () =>
    authenticator.checkPassword('alice', 'secret').catch(({ code }) => code),
  );
  expect((await Promise.all(logins)).filter(Boolean)).toEqual(Array(6).fill('OVERLOADED'));
  await authenticator.checkPassword('alice', 'secret');
});

test('an unknown user gets a challenge with a salt of its own, the same each time', async () => {
  const saltOf = async (user: string) => {
    const challenge = await authenticator.exchange('SCRAM-SHA-512', () => {}).step(Buffer.from(`n,,n=${user},r=x`));
    return /,s=([^,]+),i=4096$/.exec(challenge.toString())![1];
  };
  expect(await saltOf('nobody')).toBe(await saltOf('nobody'));
  expect(await saltOf('nobody')).not.toBe(await saltOf('somebody'));
});
