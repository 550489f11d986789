/** What makes a healthy S3 difficult. Each condition changes the mock of mock-s3.ts, and names the document that describes it. */
import { renameSync, writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { vi } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { type MockS3, refuse } from './mock-s3.js';

/** 5 Mbit/s. */
export const SLOW_LINK_BYTES_PER_MS = 625;

export interface Condition {
  readonly name: string;
  readonly document: string;
  apply(mock: MockS3): void;
}

type Fault = (response: ServerResponse, serve: () => void) => unknown;

/** Lets a hook handle requests before the hooks of other conditions. */
function intercept(mock: MockS3, hook: MockS3['intercept']): void {
  const others = mock.intercept;
  mock.intercept = (...all) => hook(...all) || others(...all);
}

/** Answers each request with these faults, one for each attempt, and then serves it. */
function failFirst(mock: MockS3, faults: Fault[], isAffected = (_: IncomingMessage) => true): void {
  const attempts = new Map<string, number>();
  intercept(mock, (request, response, serve) => {
    if (!isAffected(request)) return false;
    const name = `${request.method} ${request.url} ${request.headers.range}`;
    const attempt = attempts.get(name) ?? 0;
    attempts.set(name, (attempt + 1) % (faults.length + 1));
    faults[attempt]?.(response, serve);
    return attempt < faults.length;
  });
}

const isGetObject = ({ method, url }: IncomingMessage) => method === 'GET' && !url!.includes('list-type');
const slowDown: Fault = (response) => refuse(response, 503, 'SlowDown');
const bare =
  (status: number): Fault =>
  (response) =>
    response.writeHead(status).end();

const RENEWED_CREDENTIALS: Condition = {
  name: 'replaces the credentials file, and lets the former keys expire',
  document:
    'Amazon S3 API Reference, "Error responses": ExpiredToken; AWS SDKs and Tools Reference Guide, "Shared config and credentials files"',
  apply(mock) {
    const file = join(temporaryDirectory(), 'credentials');
    for (const name of ['ACCESS_KEY_ID', 'SECRET_ACCESS_KEY', 'SESSION_TOKEN']) vi.stubEnv(`AWS_${name}`, undefined);
    vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', file);
    let generation = 0;
    const renew = () => {
      writeFileSync(
        `${file}.new`,
        `[default]\naws_access_key_id = KEY${++generation}\naws_secret_access_key = secret\n`,
      );
      renameSync(`${file}.new`, file);
    };
    renew();
    let served = 0;
    // Keys that expire during an upload do not fail it.
    const authenticated = new WeakSet<IncomingMessage>();
    mock.onHead = (request) =>
      request.headers.authorization!.includes(`=KEY${generation}/`) && authenticated.add(request);
    intercept(mock, (request, response) => {
      if (!authenticated.has(request)) return refuse(response, 400, 'ExpiredToken');
      if (++served % 5 === 0) renew();
      return false;
    });
  },
};

/** The conditions that every command must get through. */
export const PASSING_CONDITIONS: readonly Condition[] = [
  {
    name: 'throttles each request three times',
    document: 'Amazon S3 User Guide, "Best practices design patterns: optimizing Amazon S3 performance": 503 Slow Down',
    apply: (mock) => failFirst(mock, [slowDown, slowDown, slowDown]),
  },
  {
    name: 'is behind a gateway that fails, limits the rate and loses replies',
    document: 'RFC 9110, 15.6.3 "502 Bad Gateway" and 9.2.2 "Idempotent Methods"; RFC 6585, 4 "429 Too Many Requests"',
    apply: (mock) => failFirst(mock, [bare(502), bare(429), (response) => response.destroy()]),
  },
  {
    name: 'reports errors with status 200',
    document:
      'Amazon S3 API Reference, "CompleteMultipartUpload": a 200 OK response can contain either a success or an error',
    apply(mock) {
      const body = '<?xml version="1.0" encoding="UTF-8"?>\n  \n<Error><Code>InternalError</Code></Error>\n';
      failFirst(mock, [(response) => response.end(body)], (request) => !isGetObject(request));
    },
  },
  {
    name: 'sends status 416 without a body',
    document: 'RFC 9110, 15.5.17 "416 Range Not Satisfiable", which asks for no content',
    apply: (mock) =>
      intercept(mock, (request, response) => {
        const object = mock.objects.get(decodeURIComponent(request.url!.split('?')[0]).slice('/bucket/'.length));
        const first = Number(/\d+/.exec(request.headers.range ?? '')?.[0]);
        return object !== undefined && first >= object.length && response.writeHead(416).end();
      }),
  },
  {
    name: 'lacks DeleteObjects',
    document: 'Amazon S3 API Reference, "Error responses": NotImplemented; RFC 9110, 15.6.2 "501 Not Implemented"',
    apply: (mock) =>
      intercept(mock, ({ url }, response) => /[?&]delete/.test(url!) && refuse(response, 501, 'NotImplemented')),
  },
  {
    name: 'has another time than this machine',
    document: 'Amazon S3 API Reference, "Error responses": RequestTimeTooSkewed',
    apply: (mock) =>
      intercept(mock, ({ headers }, response) => {
        const now = Date.now() + 3_600_000;
        const signedAt = Date.parse(`${headers['x-amz-date']}`.replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:'));
        response.setHeader('date', new Date(now).toUTCString());
        return Math.abs(now - signedAt) > 900_000 && refuse(response, 403, 'RequestTimeTooSkewed');
      }),
  },
  RENEWED_CREDENTIALS,
  {
    name: 'is behind a slow link, throttles a tenth of the requests and renews the credentials',
    document: 'tcp(7), tcp_wmem: the kernel takes bytes long before they are sent',
    apply(mock) {
      const random = new Prng(1);
      intercept(mock, (_, response, serve) => random.chance(0.1) && slowDown(response, serve));
      RENEWED_CREDENTIALS.apply(mock);
      let freeAt = 0;
      mock.carry = (bytes) => {
        freeAt = Math.max(freeAt, performance.now() - 100) + bytes / (SLOW_LINK_BYTES_PER_MS * sized(10, 1));
        return sleep(Math.max(0, freeAt - performance.now()));
      };
    },
  },
];

export const BARE_404: Condition = {
  name: 'is behind a proxy that answers reads with a 404 of its own',
  document: 'Amazon S3 API Reference, "GetObject": a missing object is NoSuchKey; RFC 9110, 15.5.5 "404 Not Found"',
  apply: (mock) => intercept(mock, (request, response) => isGetObject(request) && response.writeHead(404).end()),
};

/** Amazon S3 User Guide, "Transitioning objects using Amazon S3 Lifecycle" and "Working with archived objects". */
export function transition(mock: MockS3, folder: string, storageClass: string): void {
  for (const key of mock.objects.keys()) if (key.includes(folder)) mock.classes.set(key, storageClass);
}
