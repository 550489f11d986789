import { expect, test } from 'vitest';
import { deriveCredential, scramChallenge } from '../../../src/listener/scram.js';

// The example of RFC 7677 §3.
const NONCE = 'rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0';
const PROOF = 'dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=';

function challenge(first = `n,,n=user,r=${NONCE.slice(0, 20)}`, password = 'pencil') {
  const salt = Buffer.from('W22ZaJ0SNY7soEsUEjb6gQ==', 'base64');
  return scramChallenge(
    'SCRAM-SHA-256',
    first,
    () => deriveCredential('SCRAM-SHA-256', password, salt),
    NONCE.slice(20),
  );
}

test('the exchange of RFC 7677 succeeds', async () => {
  const { user, message, verify } = await challenge();
  expect([user, message]).toEqual(['user', `r=${NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096`]);
  expect(verify(`c=biws,r=${NONCE},p=${PROOF}`)).toBe('v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=');
});

test.each([
  ['another password', 'pen', `c=biws,r=${NONCE},p=${PROOF}`],
  ['another nonce', 'pencil', `c=biws,r=${NONCE}x,p=${PROOF}`],
  ['another header', 'pencil', `c=eSws,r=${NONCE},p=${PROOF}`],
  ['a short proof', 'pencil', `c=biws,r=${NONCE},p=AAAA`],
  ['no proof', 'pencil', `c=biws,r=${NONCE}`],
])('the exchange fails with %s', async (_, password, final) => {
  const { verify } = await challenge(undefined, password);
  expect(() => verify(final)).toThrow(/^Authentication failed/);
});

test.each(['', 'p=tls-unique,,n=user,r=a', 'n,a=root,n=user,r=a', 'n,,m=x,n=user,r=a', 'n,,n=user'])(
  'the first message %j is refused',
  (first) => expect(challenge(first)).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED' }),
);

test('user names are unescaped', async () => {
  expect((await challenge('n,,n=a=2Cb=3D2C,r=x')).user).toBe('a,b=2C');
});
