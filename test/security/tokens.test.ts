/** The verification of tokens, and the issuer's keys. */
import { expect, onTestFinished, test } from 'vitest';
import { checkTokenOptions, type TokenOptions } from '../../src/access/token-options.js';
import { Tokens } from '../../src/access/tokens.js';
import { parseConfig } from '../../src/cli/config-file.js';
import { nodeSettings, SETTINGS } from '../../src/cli/settings.js';
import { type Environment, systemEnvironment } from '../../src/environment.js';
import type { NodeEvent } from '../../src/main.js';
import { Issuer, newKey } from './issuer.js';

/** The pause between fetches takes no real time, and the periodic fetch is called by hand. */
async function start(options: Partial<TokenOptions> = {}) {
  const issuer = await Issuer.start();
  const events: NodeEvent[] = [];
  const clock = { ms: 0, tick: () => {} };
  const environment: Environment = {
    ...systemEnvironment,
    monotonic: () => clock.ms,
    after(ms, task) {
      const isTimeout = ms > 2000;
      if (!isTimeout) clock.ms += ms;
      return systemEnvironment.after(isTimeout ? 120_000 : 0, task);
    },
    every(ms, task) {
      clock.tick = task;
      return systemEnvironment.after(ms, () => {});
    },
  };
  const tokens = new Tokens({
    options: { issuer: issuer.url, audience: ['other', 'varve'], ...options },
    allowPlaintext: false,
    environment,
    onEvent: (event) => events.push(event),
  });
  onTestFinished(() => {
    tokens.keys.stop();
    issuer.close();
  });
  const verify = async (...token: Parameters<Issuer['token']>) => tokens.verify(await issuer.token(...token));
  return { issuer, tokens, events, clock, verify };
}

test('the user and the groups come from the configured claims', async () => {
  const nested = await start({ userClaim: 'https://example.com/name', groupsClaim: 'realm.roles' });
  const claims = { 'https://example.com/name': 'bob', realm: { roles: ['b', 'a', 'b'] } };
  expect(await nested.verify(claims)).toMatchObject({ user: 'bob', groups: ['a', 'b'] });
  const scopes = await start({ groupsClaim: 'scope' });
  expect((await scopes.verify({ scope: 'read write' })).groups).toEqual(['read', 'write']);
});

test('an invalid token is refused with the reason', async () => {
  const { verify } = await start({ algorithms: ['ES256'] });
  const now = Date.now() / 1000;
  for (const [claims, reason] of [
    [{ exp: undefined }, 'its claim "exp" is missing'],
    [{ exp: now - 1 }, 'it has expired'],
    [{ nbf: now + 3000 }, 'it is not valid yet'],
    [{ aud: undefined }, 'another audience'],
    [{ sub: 7 }, "its claim 'sub' is missing, or is not a name"],
    [{ sub: 'ANONYMOUS' }, 'is reserved'],
    [{ sub: 'CN=admin,O=Example' }, 'is reserved'],
    [{ sub: 'CN:admin' }, 'is reserved'],
    [{ groups: [{ name: 'ops' }] }, 'not a list of names'],
    [{ _claim_names: { groups: 'elsewhere' } }, 'not a list of names'],
    [{ groups: ['x'.repeat(9000)] }, 'its groups take more than 8192 bytes'],
    [{ padding: 'x'.repeat(40_000) }, 'longer than 32768 bytes'],
  ] as const)
    await expect(verify(claims), reason).rejects.toThrow(reason);
  await expect(verify({}, await newKey('first', 'ES384'))).rejects.toThrow('algorithm is not allowed');
  expect((await verify({ nbf: now + 30 })).user).toBe('alice');
});

test('a new key is accepted at once, and a withdrawn one is refused after the next fetch', async () => {
  const { issuer, tokens, clock, verify, events } = await start();
  tokens.keys.start();
  const [old] = issuer.keys;
  await verify();
  issuer.keys = [await newKey('second'), old!];
  await verify();
  await verify({}, old);
  issuer.keys.pop();
  clock.tick();
  await expect.poll(() => events.map(({ details }) => details['keys'])).toEqual([1, 2, 1]);
  await expect(verify({}, old)).rejects.toThrow("not signed with one of the issuer's keys");
});

test('a token without a key id is checked against every key', async () => {
  const { issuer, verify } = await start();
  issuer.keys = [await newKey(undefined), await newKey(undefined)];
  expect((await verify({}, issuer.keys[1])).user).toBe('alice');
});

test('a flood of unknown key ids causes one key fetch every two seconds, and does not block a new key', async () => {
  const { issuer, tokens, clock, verify } = await start();
  await verify();
  const forger = await newKey('');
  const forged = await Promise.all(
    Array.from({ length: 200 }, (_, i) => issuer.token({}, { ...forger, jwk: { alg: 'ES256', kid: `${i}` } })),
  );
  const flood = Promise.allSettled(forged.map((token) => tokens.verify(token)));
  issuer.keys = [await newKey('second')];
  await verify();
  expect((await flood).filter(({ status }) => status === 'rejected')).toHaveLength(200);
  expect(issuer.fetches).toBeLessThanOrEqual(3);
  expect(clock.ms).toBe(2000 * (issuer.fetches - 1));
});

test('while the issuer is down, known keys work, and a token with an unknown key is not reported as invalid', async () => {
  const { issuer, verify, events } = await start();
  await verify();
  issuer.isDown = true;
  issuer.keys.push(await newKey('second'));
  await expect(verify({}, issuer.keys[1])).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  expect(events.at(-1)!.details['message']).toContain('status 503. The previous keys stay in use');
  await verify();
  issuer.isDown = false;
  await verify({}, issuer.keys[1]);
});

test.each([
  [{ audience: undefined }, 'audience is missing'],
  [{ issuer: 'http://login.example.com' }, 'has no TLS'],
  [{ issuer: 'login.example.com' }, 'is not a URL'],
  [{ algorithms: ['HS256'] }, 'invalid algorithms'],
  [{ audiences: 'x' }, 'did you mean'],
])('the settings %j are refused', (wrong, message) => {
  const options = { issuer: 'https://login.example.com', audience: 'varve', ...wrong };
  expect(() => checkTokenOptions(options as TokenOptions, false)).toThrow(message);
});

test('the configuration file and the flag give the same token settings', () => {
  const node = 'id: 1\nclusterId: c\ndata: d\nlisten: 127.0.0.1:1\n';
  const file = parseConfig(
    `${node}tokens:\n  issuer: https://a.example/b\n  audience: [x, 007]\n  userClaim: email`,
    'f',
  );
  const flag = SETTINGS.find(({ key }) => key === 'tokens')!.parse(
    'issuer=https://a.example/b,audience=x,007,userClaim=email',
  );
  const expected = { issuer: 'https://a.example/b', audience: ['x', '007'], userClaim: 'email' };
  expect(nodeSettings(file).node.tokens).toEqual(expected);
  expect(nodeSettings(file.set('tokens', flag)).node.tokens).toEqual(expected);
});
