/** What the errors of AWS's client mean: https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html. Pure. */
import { isTransientStatus } from '../concurrency/outside-services.js';
import { ObjectStoreError } from './object-store.js';

const CAUSE_CHARS_MAX = 300;
/** The codes that ask for a repeat whatever their status, which is 200 if the reply had begun before the error. */
const BUSY_CODES = ['InternalError', 'OperationAborted', 'RequestTimeout', 'ServiceUnavailable', 'SlowDown'];
const CREDENTIALS_CODES = [
  'CredentialsProviderError',
  'ExpiredToken',
  'InvalidAccessKeyId',
  'InvalidToken',
  'SignatureDoesNotMatch',
  'TokenRefreshRequired',
];

/**
 * | Kind          | The server                                                   | A repeat                       |
 * | ------------- | ------------------------------------------------------------ | ------------------------------ |
 * | `busy`        | throttles, or has failed for the moment                      | helps                          |
 * | `unreachable` | gave no whole reply                                          | helps, unless the URL is wrong |
 * | `credentials` | refuses the credentials, or none were found                  | helps once they are renewed    |
 * | `refused`     | has understood the request, and would answer the same again  | is of no use                   |
 */
export type FailureKind = 'busy' | 'unreachable' | 'credentials' | 'refused';

type ClientError = Error & {
  readonly $metadata?: { readonly httpStatusCode?: number; readonly clockSkewCorrected?: boolean };
};

/** A failed request to S3. It has no cause, since the client's error holds the signed request, with the session token. */
export class S3Error extends ObjectStoreError {
  readonly kind: FailureKind;
  /** Whether the object is in a storage class from which it must be restored before it can be read. */
  readonly isArchived: boolean;
  /** Whether the server knows the keys, but their time is over. */
  readonly hasExpiredKeys: boolean;

  constructor(location: string, action: string, error: Error) {
    super(location, action, causeOf(error), statusOf(error));
    this.kind = kindOf(error);
    this.isArchived = error.name === 'InvalidObjectState';
    this.hasExpiredKeys = error.name === 'ExpiredToken' || error.name === 'TokenRefreshRequired';
  }
}

export function kindOf(error: ClientError): FailureKind {
  const status = statusOf(error);
  if (BUSY_CODES.includes(error.name)) return 'busy';
  // The client has learned the server's time from the reply, and signs the next attempt with it.
  if (error.$metadata?.clockSkewCorrected === true) return 'busy';
  if (CREDENTIALS_CODES.includes(error.name)) return 'credentials';
  if (status === undefined) return 'unreachable';
  return isTransientStatus(status) ? 'busy' : 'refused';
}

/** An error for a reply whose status says that all is well, in the form of the client's own errors. */
export function replyError(code: string, message: string): Error {
  return Object.assign(new Error(message), { name: code, $metadata: { httpStatusCode: 200 } });
}

export function statusOf(error: unknown): number | undefined {
  return (error as ClientError).$metadata?.httpStatusCode;
}

function causeOf(error: NodeJS.ErrnoException): string {
  const { name, message, code } = error;
  // Do not pass on this error's message: it may quote the command line of a profile's credential_process.
  if (name === 'CredentialsProviderError')
    return 'no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or check the profile or role';
  if (message === 'Region is missing') return 'the region is missing: set AWS_REGION, or add ?region= to the URL';
  const kind = code ?? (name === 'Error' ? '' : name);
  let text = message.includes(kind) ? message : `${kind}: ${message}`;
  for (const secret of [process.env['AWS_SECRET_ACCESS_KEY'], process.env['AWS_SESSION_TOKEN']])
    if (secret) text = text.replaceAll(secret, '***');
  return text.replaceAll(/[\s\p{Cc}]+/gu, ' ').slice(0, CAUSE_CHARS_MAX);
}
