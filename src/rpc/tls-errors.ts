/** Translates OpenSSL's error codes into messages that say which file or clock to check. */
import { VarveError } from '../errors/errors.js';

const OTHER_AUTHORITY = 'is not signed by the CA of this cluster';

const FAULTS: ReadonlyMap<string, string> = new Map([
  ['CERT_HAS_EXPIRED', 'has expired: renew it'],
  ['CERT_NOT_YET_VALID', 'is not valid yet: compare the clocks of the two machines'],
  ['INVALID_PURPOSE', 'has the wrong purpose: its extended key usage must allow both client and server authentication'],
  ['CERT_SIGNATURE_FAILURE', OTHER_AUTHORITY],
  ['DEPTH_ZERO_SELF_SIGNED_CERT', OTHER_AUTHORITY],
  ['SELF_SIGNED_CERT_IN_CHAIN', OTHER_AUTHORITY],
  ['UNABLE_TO_GET_ISSUER_CERT', OTHER_AUTHORITY],
  ['UNABLE_TO_GET_ISSUER_CERT_LOCALLY', OTHER_AUTHORITY],
  ['UNABLE_TO_VERIFY_LEAF_SIGNATURE', OTHER_AUTHORITY],
]);

/** Why a certificate was rejected; undefined when the code is about something else. */
export function certificateFault(code: string): string | undefined {
  return FAULTS.get(code);
}

export function connectFailure(address: string, cause: Error, lookupProblem = ''): VarveError {
  const code = (cause as NodeJS.ErrnoException).code ?? '';
  const fault = certificateFault(code);
  if (fault !== undefined) {
    return new VarveError('AUTHENTICATION_FAILED', `the certificate presented by ${address} ${fault}`, { cause });
  }
  if (code.startsWith('ERR_SSL_') || code === 'EPROTO') {
    return new VarveError(
      'AUTHENTICATION_FAILED',
      `${address} does not support TLS 1.3: is it running without certificates?`,
      {
        cause,
      },
    );
  }
  return new VarveError('CONNECTION_LOST', `cannot connect to ${address}: ${cause.message || code}${lookupProblem}`, {
    cause,
  });
}
