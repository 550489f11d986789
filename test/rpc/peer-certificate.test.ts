import { expect, test } from 'vitest';
import { PeerCertificate } from '../../src/rpc/peer-certificate.js';

const namesOf = (subjectAltName: string | undefined, CN?: unknown): readonly string[] =>
  PeerCertificate.from({ subjectAltName, toLegacyObject: () => ({ subject: { CN } }) } as never).names;

test.each([
  ['DNS:a, DNS:b.c, URI:spiffe://demo/x', ['DNS:a', 'DNS:b.c', 'URI:spiffe://demo/x']],
  ['DNS:a, IP Address:127.0.0.1, email:x@y', ['DNS:a', 'email:x@y']],
  [undefined, []],
  // A name crafted to look like two names, which Node.js puts in quotes.
  ['DNS:"x, DNS:node-1.test", DNS:mine', ['DNS:mine']],
  ['DNS:"x\\", DNS:node-1.test, \\"", DNS:mine', ['DNS:mine']],
  ['DNS:"x", DNS:node-1.test"', []],
])('the alternative names in %j are parsed, and quoted ones are ignored', (text, names) => {
  expect(namesOf(text)).toEqual(names);
});

test('a certificate with several common names gets none of them', () => {
  expect(namesOf('DNS:a', 'alice')).toEqual(['CN:alice', 'DNS:a']);
  expect(namesOf('DNS:a', ['alice', 'bob'])).toEqual(['DNS:a']);
});

test('a differently spelled cluster id names a different cluster', () => {
  const certificate = PeerCertificate.ofNode(1, 'Test');
  expect(certificate.isOfNode(1, 'Test')).toBe(true);
  expect(certificate.isOfNode(1, 'test')).toBe(false);
  expect(certificate.isOfNode(11, 'Test')).toBe(false);
});
