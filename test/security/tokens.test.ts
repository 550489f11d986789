/** The verification of tokens, and the issuer's keys. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { accessDigestsOf } from '../../src/access/access-digests.js';
import { checkTokenOptions, type TokenOptions } from '../../src/access/token-options.js';
import { Tokens } from '../../src/access/tokens.js';
import { parseConfig } from '../../src/cli/config-file.js';
import { nodeSettings, SETTINGS } from '../../src/cli/settings.js';
import { type Environment, systemEnvironment } from '../../src/system/environment.js';
import type { NodeEvent } from '../../src/main.js';
import { varveWithInput } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { Issuer, newKey } from './issuer.js';

const PODS = { issuer: 'https://pods.example.com', audience: 'varve' };

/** The pause between fetches takes no real time, and the periodic fetch is called by hand. */
async function start(given: Partial<TokenOptions> | ((issuer: Issuer) => Partial<TokenOptions>) = {}) {
  const issuer = await Issuer.start();
  const options = typeof given === 'function' ? given(issuer) : given;
  const events: NodeEvent[] = [];
  const clock = { ms: 0, earlyMs: 0, timeoutsMs: [] as number[], tick: () => {} };
  const environment: Environment = {
    ...systemEnvironment,
    monotonic: () => clock.ms,
    after(ms, task) {
      const isTimeout = task.name === 'abort';
      if (isTimeout) clock.timeoutsMs.push(ms);
      else clock.ms += Math.max(ms - clock.earlyMs, clock.earlyMs);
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
    tokens.stop();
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
    [{ aud: undefined }, "no claim 'aud'"],
    [{ aud: ['varve2', 'account'] }, 'it is for another audience'],
    [{ sub: 7 }, "its claim 'sub' is missing, or is not a name"],
    [{ sub: 'ANONYMOUS' }, 'is reserved'],
    [{ sub: 'CN=admin,O=Example' }, 'is reserved'],
    [{ sub: 'CN:admin' }, 'is reserved'],
    [{ groups: [{ name: 'ops' }] }, 'not a list of names'],
    [{ _claim_names: { groups: 'src1' } }, 'only the groups that are assigned to this application'],
    [{ hasgroups: true }, 'only the groups that are assigned to this application'],
    [{ groups: ['x'.repeat(9000)] }, 'its groups take more than 8192 bytes'],
    [{ padding: 'x'.repeat(40_000) }, 'longer than 32768 bytes'],
  ] as const)
    await expect(verify(claims), reason).rejects.toThrow(reason);
  await expect(verify({}, await newKey('first', 'ES384'))).rejects.toThrow('algorithm is not allowed');
  expect((await verify({ nbf: now + 30 })).user).toBe('alice');
});

test("Entra's signs of too many groups do not refuse a token whose groups come from another claim", async () => {
  const { verify } = await start({ groupsClaim: 'roles' });
  const claims = { roles: ['shop'], hasgroups: true, _claim_names: { groups: 'src1' } };
  expect((await verify(claims)).groups).toEqual(['shop']);
});

test.each([
  [[503, 429, 'reset'], true],
  [[404], false],
  [[501], false],
])('after the answers %j, a fetch of the keys succeeds: %s', async (failures, succeeds) => {
  const { issuer, verify } = await start(({ url }) => ({ jwksUrl: `${url}/keys` }));
  issuer.failures = [...failures];
  expect(await verify().then(Boolean, () => false)).toBe(succeeds);
  expect(issuer.fetches).toBe(failures.length + Number(succeeds));
});

test('a new key is accepted at once, and a withdrawn one is refused after the next fetch', async () => {
  const { issuer, tokens, clock, verify, events } = await start();
  tokens.start();
  const [old] = issuer.keys;
  await verify();
  issuer.keys = [await newKey('second'), old!];
  await verify();
  await verify({}, old);
  issuer.keys.pop();
  clock.tick();
  await expect.poll(() => events.flatMap(({ details }) => details['keys'] ?? [])).toEqual([1, 2, 1]);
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
  const { issuer, tokens, verify, events } = await start();
  await verify();
  issuer.isDown = true;
  issuer.keys.push(await newKey('second'));
  await expect(verify({}, issuer.keys[1])).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  expect(events.at(-1)!.details['message']).toContain('status 503. The previous keys stay in use');
  expect(tokens.problems).toEqual([events.at(-1)!.details['message']]);
  await verify();
  issuer.isDown = false;
  await verify({}, issuer.keys[1]);
  expect(tokens.problems).toEqual([]);
});

test('the last request for the keys has time to be answered, so that the reported cause is the real one', async () => {
  const { issuer, clock, verify } = await start();
  await verify();
  // A timer that fires early leaves a moment for one more request.
  clock.earlyMs = 1;
  issuer.isDown = true;
  await expect(verify({}, await newKey('second'))).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  expect(Math.min(...clock.timeoutsMs)).toBe(1000);
});

test.each([
  [{ audience: undefined }, 'audience is missing'],
  [{ issuer: 'http://login.example.com' }, 'has no TLS'],
  [{ issuer: 'login.example.com' }, 'is not a URL'],
  [{ algorithms: ['HS256'] }, 'invalid algorithms'],
  [{ audiences: 'x' }, 'did you mean'],
  [{ jwksTokenFile: 'token' }, 'jwksTokenFile needs jwksUrl'],
  [{ jwksFile: 'keys', jwksUrl: 'https://login.example.com/keys' }, 'both set'],
  [{ prefix: 'CN:' }, 'invalid prefix'],
  [{ otherIssuers: [{ issuer: 'https://pods.example.com' }] }, 'entry 2: audience is missing'],
  [{ otherIssuers: [PODS] }, "could name each other's users"],
  [{ prefix: 'pod', otherIssuers: [{ ...PODS, prefix: 'pod:' }] }, "could name each other's users"],
  [{ ...PODS, otherIssuers: [{ ...PODS, prefix: 'pod:' }] }, 'is given twice'],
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

test('a list or repeated flags give several issuers, and parts without a new issuer belong to the last one', () => {
  const node = 'id: 1\nclusterId: c\ndata: d\nlisten: 127.0.0.1:1\n';
  const file = parseConfig(
    `${node}tokens:\n- { issuer: a, audience: x }\n- { audience: y, issuer: b, prefix: 'b:' }`,
    'f',
  );
  const { parse } = SETTINGS.find(({ key }) => key === 'tokens')!;
  const flags = ['audience=x', 'issuer=a', 'issuer=b,audience=y', 'prefix=b:'].flatMap((flag) => parse(flag));
  const expected = { issuer: 'a', audience: ['x'], otherIssuers: [{ issuer: 'b', audience: ['y'], prefix: 'b:' }] };
  expect(nodeSettings(file).node.tokens).toEqual(expected);
  expect(nodeSettings(file.set('tokens', flags)).node.tokens).toEqual(expected);
});

test("the digest of the settings covers every issuer's, in any order", () => {
  const digest = (tokens: TokenOptions) => accessDigestsOf({ clusterId: 'c', tokens }, undefined, undefined).tokens;
  const other = { issuer: 'b', audience: 'x', prefix: 'b:' };
  const both = digest({ ...PODS, otherIssuers: [other] });
  expect(digest({ ...other, otherIssuers: [PODS] })).toBe(both);
  expect(digest({ ...PODS, otherIssuers: [{ ...other, prefix: 'c:' }] })).not.toBe(both);
  expect(digest({ ...PODS, audienceClaim: 'azp' })).not.toBe(digest(PODS));
});

test.each([
  ['kubernetes.io.namespace', { 'kubernetes.io': { namespace: 'shop' } }],
  ['resource_access.app.example.roles', { resource_access: { app: {}, 'app.example': { roles: ['shop'] } } }],
  ['a.b', { 'a.b': 'shop', a: { b: 'other' } }],
])('the path %s leads through names with dots', async (groupsClaim, claims) => {
  expect((await (await start({ groupsClaim })).verify(claims)).groups).toEqual(['shop']);
});

test('another claim can take the place of aud, and is then required', async () => {
  const { verify } = await start({ audienceClaim: 'client_id' });
  expect((await verify({ aud: undefined, client_id: 'varve' })).user).toBe('alice');
  await expect(verify({ client_id: 'stranger' })).rejects.toThrow('it is for another audience');
  await expect(verify()).rejects.toThrow("no claim 'client_id'");
});

test("an issuer cannot sign for another, or name another's users or groups", async () => {
  const pods = await Issuer.start();
  onTestFinished(() => pods.close());
  const otherIssuers = [{ issuer: pods.url, audience: 'varve', prefix: 'pod:' }];
  const { tokens, verify } = await start({ otherIssuers });
  const groups = ['ops'];
  expect(await verify({ groups })).toMatchObject({ user: 'alice', groups });
  expect(await tokens.verify(await pods.token({ groups }))).toMatchObject({ user: 'pod:alice', groups: ['pod:ops'] });
  await expect(verify({ sub: 'pod:alice' })).rejects.toThrow('prefix of another issuer');
  await expect(verify({ groups: ['pod:ops'] })).rejects.toThrow('prefix of another issuer');
  await expect(verify({ iss: pods.url })).rejects.toThrow('not signed');
  await expect(verify({}, pods.keys[0])).rejects.toThrow('not signed');
});

test('a new key under an old key id is accepted at once, and replaces the old key', async () => {
  const { issuer, verify } = await start();
  const [old] = issuer.keys;
  await verify();
  issuer.keys = [await newKey('first')];
  await verify();
  await expect(verify({}, old)).rejects.toThrow('not signed');
});

test('keys come from a file, which is read again for an unknown key', async () => {
  const jwksFile = join(temporaryDirectory(), 'keys.json');
  const publish = ({ keys }: Issuer) => writeFileSync(jwksFile, JSON.stringify({ keys: keys.map(({ jwk }) => jwk) }));
  const { issuer, verify } = await start((each) => {
    publish(each);
    return { jwksFile };
  });
  await verify();
  issuer.keys = [await newKey('second')];
  await expect(verify()).rejects.toThrow('not signed');
  publish(issuer);
  await verify();
  expect(issuer.fetches).toBe(0);
  for (const text of ['secret', '{"keys":[{"kty":"EC","d":"secret"}]}']) {
    writeFileSync(jwksFile, text);
    const parts = { allowPlaintext: false, environment: systemEnvironment, onEvent() {} };
    expect(() => new Tokens({ ...parts, options: { issuer: issuer.url, audience: 'varve', jwksFile } })).toThrow(
      /^(?!.*secret).*is not a JWK set of public keys/,
    );
  }
});

test('keys are fetched with the bearer token that its file holds at that time, which is never logged', async () => {
  const jwksTokenFile = join(temporaryDirectory(), 'token');
  writeFileSync(jwksTokenFile, 'secret-1\n');
  const { issuer, verify, events } = await start(({ url }) => ({ jwksUrl: `${url}/keys`, jwksTokenFile }));
  await verify();
  issuer.keys = [await newKey('second')];
  writeFileSync(jwksTokenFile, 'secret\n2');
  await expect(verify()).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  writeFileSync(jwksTokenFile, 'secret-3');
  await verify();
  expect(issuer.authorizations).toEqual(['Bearer secret-1', 'Bearer secret-3']);
  expect(JSON.stringify(events)).not.toContain('secret');
});

test('keys are not fetched from a discovered URL without TLS', async () => {
  const { issuer, verify, events } = await start();
  // This is the issuer's own loopback address, in a notation that is not exempt from TLS.
  issuer.keysUrl = `${issuer.url.replace('127.0.0.1', '[::ffff:127.0.0.1]')}/keys`;
  await expect(verify()).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  expect(events[0]!.details['message']).toContain('has no TLS');
  expect(issuer.fetches).toBe(0);
});

test('a redirect is not followed to the keys', async () => {
  const { issuer, verify } = await start(({ url }) => ({ jwksUrl: `${url}/moved` }));
  await expect(verify()).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  expect(issuer.fetches).toBe(0);
});

test('refused tokens do not use up the limit on waiting logins', async () => {
  const { issuer, tokens, verify } = await start();
  const foreign = await issuer.token({ iss: 'another' });
  for (let i = 0; i < 1100; i++) await tokens.verify(foreign).catch(() => {});
  expect((await verify()).user).toBe('alice');
});

test('a groups claim that no token has had is reported ever more rarely, with the claims that there are', async () => {
  const { issuer, tokens, verify, events } = await start({ groupsClaim: 'roles' });
  const reports = () => events.filter(({ event }) => event === 'token-claim-missing');
  const token = await issuer.token({ realm: { roles: ['ops'] } });
  for (let i = 0; i < 12; i++) await tokens.verify(token);
  expect(reports()).toMatchObject([1, 10].map((count) => ({ level: 'warn', details: { tokens: count } })));
  expect(reports()[0]!.details['message']).toMatch(/claim 'roles'.*exp, realm\.roles$/);
  await verify({ roles: [] });
  for (let i = 0; i < 100; i++) await tokens.verify(token);
  expect(reports()).toHaveLength(2);
});

test('doctor says which user and groups a token gives, or why it is refused, and does not print it', async () => {
  const { issuer } = await start();
  const folder = temporaryDirectory();
  const [config, users, file] = ['node.yaml', 'users.yaml', 'token'].map((name) => join(folder, name));
  writeFileSync(users, 'users:\n  root: { password: secret }\n', { mode: 0o600 });
  const node = `id: 1\nclusterId: c\ndata: ${folder}/d\nlisten: 127.0.0.1:1\nusersFile: ${users}\n`;
  writeFileSync(config, `${node}tokens: { issuer: '${issuer.url}', audience: varve }`);
  const doctor = async (claims: Record<string, unknown>, path = '-') => {
    const token = await issuer.token(claims);
    writeFileSync(file, `${token}\n`);
    const flags = ['--config', config, '--no-cluster', '--token-file', path];
    const { code, stdout, stderr } = await varveWithInput(path === '-' ? token : '', 'doctor', ...flags);
    for (const part of token.split('.')) expect(stdout + stderr).not.toContain(part);
    return `${code} ${stdout}`;
  };
  expect(await doctor({ groups: ['ops'] }, file)).toMatch(/^0 .*as User:alice, Group:ops, for.*0 warnings/s);
  expect(await doctor({ roles: ['ops'] })).toMatch(/^0 .*as User:alice, for.*WARNING.*claim 'groups'/s);
  expect(await doctor({ aud: 'account' })).toMatch(/^1 .*another audience.*Its aud is 'account'; expected varve/s);
  expect(await doctor({ sub: 'root' })).toMatch(/^1 .*a user with a password/s);
  issuer.isDown = true;
  expect(await doctor({})).toMatch(/^1 .*status 503/s);
});
