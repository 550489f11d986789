import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel, type SASLOptions } from 'kafkajs';
import { expect, onTestFinished, test } from 'vitest';
import { listenKafka } from '../../../../src/exports/kafka.js';
import { ApiVersions, Metadata } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { SaslAuthenticate, SaslHandshake } from '../../../../src/brokers/kafka/protocol/apis/security.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { deriveCredential, SCRAM_MECHANISMS } from '../../../../src/listener/scram.js';
import { formatCredential } from '../../../../src/access/users.js';
import { Authority } from '../../../security/authority.js';
import { sharedDirectory } from '../../../temporary-directory.js';
import type { RawClient } from '../support/client.js';
import { useKafka } from '../support/cluster.js';

const usersFile = join(sharedDirectory(), 'users.yaml');
const scram = await Promise.all(
  SCRAM_MECHANISMS.map(async (each) => formatCredential(each, await deriveCredential(each, 'pä=ss,'))),
);
const USERS = `users:\n  bob: { password: secret }\n  "a=l,ice": { scram: ${JSON.stringify(scram)} }\n`;
writeFileSync(usersFile, `${USERS}  carol: { password: secret }\n`, { mode: 0o600 });
const authenticationTimeoutMs = 120_000;
const kafka = useKafka({ node: { usersFile }, kafka: { authenticationTimeoutMs } });

const plain = (user: string, password = 'secret') => ({ authBytes: Buffer.from(`\0${user}\0${password}`) });

async function afterHandshake(version = 1) {
  const client = await kafka.connect();
  const mechanisms = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'];
  expect(await client.send(SaslHandshake, version, { mechanism: 'PLAIN' })).toEqual({ errorCode: 0, mechanisms });
  return client;
}

test('before a login only ApiVersions is answered, and during a SASL exchange other requests close the connection', async () => {
  const client = await kafka.connect();
  expect((await client.send(ApiVersions, 0)).errorCode).toBe(0);
  await expect(client.send(Metadata, 1)).rejects.toThrow('connection closed');
  await expect((await kafka.connect()).send(SaslAuthenticate, 1, plain('bob'))).rejects.toThrow('connection closed');
  await expect((await afterHandshake()).send(Metadata, 1)).rejects.toThrow('connection closed');
});

test('an unknown SASL mechanism is answered with the list of supported ones', async () => {
  const client = await kafka.connect();
  const { errorCode, mechanisms } = await client.send(SaslHandshake, 1, { mechanism: 'GSSAPI' });
  expect([errorCode, mechanisms.length]).toEqual([Errors.UNSUPPORTED_SASL_MECHANISM, 3]);
  await client.closed;
});

test.each([0, 1, 2])(
  'SaslAuthenticate v%i logs in once, and a request sent right after it is served',
  async (version) => {
    const client = await afterHandshake();
    const [login, metadata] = await Promise.all([
      client.send(SaslAuthenticate, version, plain('bob')),
      client.send(Metadata, 1),
    ]);
    expect([login.errorCode, metadata.brokers.length]).toEqual([0, 1]);
    expect((await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' })).errorCode).toBe(Errors.ILLEGAL_SASL_STATE);
    expect((await client.send(SaslAuthenticate, version, plain('carol'))).errorCode).toBe(Errors.ILLEGAL_SASL_STATE);
  },
);

test.each([plain('bob', 'wrong'), plain('nobody')])(
  'a failed login gets one answer, and the connection closes',
  async (token) => {
    const client = await afterHandshake();
    const [login, next] = await Promise.allSettled([
      client.send(SaslAuthenticate, 2, token),
      client.send(SaslAuthenticate, 2, plain('bob')),
    ]);
    const errorMessage = 'Authentication failed: invalid user name or password';
    expect(login).toMatchObject({ value: { errorCode: Errors.SASL_AUTHENTICATION_FAILED, errorMessage } });
    expect(next.status).toBe('rejected');
    expect(kafka.events.map(({ event }) => event)).toContain('login-failed');
  },
);

test('after SaslHandshake v0, SASL tokens are sent as frames without a header', async () => {
  const sendToken = (client: RawClient, { authBytes }: { authBytes: Buffer }) => {
    client.socket.write(Buffer.concat([Buffer.of(0, 0, 0, authBytes.length), authBytes]));
    return client.nextFrame();
  };
  const client = await afterHandshake(0);
  expect(await sendToken(client, plain('bob'))).toEqual(Buffer.alloc(4));
  expect((await client.send(Metadata, 1)).brokers).toHaveLength(1);
  await expect(sendToken(await afterHandshake(0), plain('bob', 'wrong'))).rejects.toThrow('connection closed');
});

test('a user who is removed from the file is disconnected, and an invalid file changes nothing', async () => {
  const [bob, carol] = [await afterHandshake(), await afterHandshake()];
  await Promise.all([bob.send(SaslAuthenticate, 1, plain('bob')), carol.send(SaslAuthenticate, 1, plain('carol'))]);
  for (const text of [USERS, 'users:\n  bob: { pasword: secret }\n']) {
    writeFileSync(usersFile, text);
    kafka.node().reload();
  }
  await carol.closed;
  expect((await bob.send(Metadata, 1)).brokers).toHaveLength(1);
  const { details } = kafka.events.find(({ event }) => event === 'users-refused')!;
  expect(details['message']).toMatch(/users\.yaml:2: user "bob" needs either the key "password"/);
});

test('kafkajs logs in over TLS with every mechanism, for both kinds of credential', async () => {
  const { certFile, keyFile, caFile } = new Authority().issue({ names: ['IP:127.0.0.1'] });
  const listener = await listenKafka(kafka.node(), { tls: { certFile, keyFile }, authenticationTimeoutMs });
  onTestFinished(() => listener.close());
  const connect = async (sasl: object) => {
    const timeouts = { connectionTimeout: 60_000, authenticationTimeout: 60_000, retry: { retries: 0 } };
    const options = {
      brokers: [`127.0.0.1:${listener.port}`],
      ssl: { ca: readFileSync(caFile) },
      logLevel: logLevel.NOTHING,
    };
    const admin = new Kafka({ ...options, ...timeouts, sasl: sasl as SASLOptions }).admin();
    return admin
      .connect()
      .then(() => admin.listTopics())
      .finally(() => admin.disconnect());
  };
  for (const mechanism of ['plain', 'scram-sha-256', 'scram-sha-512']) {
    expect(await connect({ mechanism, username: 'bob', password: 'secret' })).toEqual([]);
    expect(await connect({ mechanism, username: 'a=l,ice', password: 'pä=ss,' })).toEqual([]);
    await expect(connect({ mechanism, username: 'bob', password: 'wrong' })).rejects.toThrow(
      'invalid user name or password',
    );
    await expect(connect({ mechanism, username: 'nobody', password: 'secret' })).rejects.toThrow(
      'invalid user name or password',
    );
  }
});
