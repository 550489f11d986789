/** Opens an object store by its URL. Errors never quote the URL, which may hold a secret by mistake. */
import { fileURLToPath } from 'node:url';
import { VarveError } from '../errors/errors.js';
import { FileStore } from './file-store.js';
import type { ObjectStore } from './object-store.js';
import type { S3Address } from './s3-client.js';
import { S3Store } from './s3-store.js';

const NO_CREDENTIALS = 'a URL takes no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a profile';

/** Whether the text is a store URL rather than a path. Also true for an unsupported scheme, which would otherwise name a new folder. */
export function isStoreUrl(text: string): boolean {
  return /^\s*[a-z][a-z\d+]+:\/\//i.test(text);
}

/** Opens an object store, without sending any request. @throws VarveError INVALID_CONFIG */
export function openObjectStore(store: string | ObjectStore): ObjectStore {
  if (typeof store !== 'string') {
    if ((['put', 'get', 'list', 'delete'] as const).every((name) => typeof store?.[name] === 'function')) return store;
    throw invalid('expected a URL, or an object with put, get, list and delete');
  }
  const url = store.trim();
  if (/^s3:\/\//i.test(url)) return new S3Store(parseS3Url(url));
  if (/^file:\/\//i.test(url)) return new FileStore(parseFileUrl(url));
  throw invalid('expected s3://bucket/prefix, s3://bucket/prefix?endpoint=https://host:port or file:///path');
}

function parseFileUrl(url: string): string {
  try {
    if (!/[?#]|^file:\/*$/i.test(url)) return fileURLToPath(url);
  } catch {
    // An unparsable URL is reported by the error thrown below.
  }
  throw invalid(
    'expected file:// and an absolute path, such as file:///mnt/objects; write ?, # and % as %3F, %23, %25',
  );
}

/** Parses an s3:// URL. As in AWS's command line, the prefix is not percent-decoded. */
export function parseS3Url(url: string): S3Address {
  const [, path = '', query = ''] = /^s3:\/\/([^?]*)\??(.*)$/is.exec(url)!;
  if (/^[^/]*(:.*)?@/s.test(path)) throw invalid(NO_CREDENTIALS);
  const [bucket = '', ...names] = path.split('/').filter((name, i) => i === 0 || name !== '');
  if (!/^[\w.-]{3,255}$/.test(bucket))
    throw invalid('expected a bucket name after s3://; a server goes into ?endpoint=https://host:port');
  if (names.some((name) => /^\.\.?$|\p{Cc}/u.test(name)))
    throw invalid('the prefix has ".", ".." or a control character');
  const parameters = new URLSearchParams(query);
  const given = [...parameters.keys()];
  if (given.some((name, i) => !['endpoint', 'region'].includes(name) || given.indexOf(name) < i))
    throw invalid(
      'the parameters are endpoint and region, once each; credentials come from the environment or a profile',
    );
  const region = parameters.get('region') ?? undefined;
  if (region !== undefined && !/^[\w-]+$/.test(region)) throw invalid('expected a region such as eu-west-1');
  const endpoint = parameters.has('endpoint') ? parseEndpoint(parameters.get('endpoint')!) : undefined;
  const location = `s3://${[bucket, ...names].join('/')}${endpoint === undefined ? '' : `?endpoint=${endpoint}`}`;
  return { location, bucket, prefix: names.map((name) => `${name}/`).join(''), endpoint, region };
}

function parseEndpoint(text: string): string {
  if (text.includes('@')) throw invalid(NO_CREDENTIALS);
  if (!/^https?:\/\/[^?#]+$/i.test(text) || !URL.canParse(text))
    throw invalid('expected an endpoint such as https://host:port, and "&" before the next parameter');
  return new URL(text).href.replace(/\/$/, '');
}

function invalid(why: string): VarveError {
  return new VarveError('INVALID_CONFIG', `invalid object store: ${why}`);
}
