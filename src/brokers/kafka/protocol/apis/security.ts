/** SASL, ACLs, quotas and SCRAM users. ../schema.ts explains the notation. */
import { api } from '../schema.js';

export const SaslHandshake = api({
  key: 17,
  name: 'SaslHandshake',
  versions: [0, 1],
  flexible: Infinity,
  request: { mechanism: 'string' },
  response: { errorCode: 'int16', mechanisms: 'string[]' },
});

export const SaslAuthenticate = api({
  key: 36,
  name: 'SaslAuthenticate',
  versions: [0, 2],
  flexible: 2,
  request: { authBytes: 'bytes' },
  response: { errorCode: 'int16', errorMessage: 'string?', authBytes: 'bytes', sessionLifetimeMs: 'int64 1+' },
});

export const DescribeAcls = api({
  key: 29,
  name: 'DescribeAcls',
  versions: [0, 3],
  flexible: 2,
  request: {
    resourceTypeFilter: 'int8',
    resourceNameFilter: 'string?',
    patternTypeFilter: 'int8 1+ =3',
    principalFilter: 'string?',
    hostFilter: 'string?',
    operation: 'int8',
    permissionType: 'int8',
  },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    errorMessage: 'string?',
    resources: [
      '[]',
      {
        resourceType: 'int8',
        resourceName: 'string',
        patternType: 'int8 1+ =3',
        acls: ['[]', { principal: 'string', host: 'string', operation: 'int8', permissionType: 'int8' }],
      },
    ],
  },
});

export const CreateAcls = api({
  key: 30,
  name: 'CreateAcls',
  keepsRepeats: true,
  versions: [0, 3],
  flexible: 2,
  request: {
    creations: [
      '[]',
      {
        resourceType: 'int8',
        resourceName: 'string',
        resourcePatternType: 'int8 1+ =3',
        principal: 'string',
        host: 'string',
        operation: 'int8',
        permissionType: 'int8',
      },
    ],
  },
  response: { throttleTimeMs: 'int32', results: ['[]', { errorCode: 'int16', errorMessage: 'string?' }] },
});

export const DeleteAcls = api({
  key: 31,
  name: 'DeleteAcls',
  keepsRepeats: true,
  versions: [0, 3],
  flexible: 2,
  request: { filters: ['[]', DescribeAcls.request] },
  response: {
    throttleTimeMs: 'int32',
    filterResults: [
      '[]',
      {
        errorCode: 'int16',
        errorMessage: 'string?',
        matchingAcls: [
          '[]',
          {
            errorCode: 'int16',
            errorMessage: 'string?',
            resourceType: 'int8',
            resourceName: 'string',
            patternType: 'int8 1+ =3',
            principal: 'string',
            host: 'string',
            operation: 'int8',
            permissionType: 'int8',
          },
        ],
      },
    ],
  },
});

export const DescribeClientQuotas = api({
  key: 48,
  name: 'DescribeClientQuotas',
  versions: [0, 1],
  flexible: 1,
  request: { components: ['[]', { entityType: 'string', matchType: 'int8', match: 'string?' }], strict: 'bool' },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    errorMessage: 'string?',
    entries: [
      '[]?',
      {
        entity: ['[]', { entityType: 'string', entityName: 'string?' }],
        values: ['[]', { key: 'string', value: 'float64' }],
      },
    ],
  },
});

export const AlterClientQuotas = api({
  key: 49,
  name: 'AlterClientQuotas',
  keepsRepeats: true,
  versions: [0, 1],
  flexible: 1,
  request: {
    entries: [
      '[]',
      {
        entity: ['[]', { entityType: 'string', entityName: 'string?' }],
        ops: ['[]', { key: 'string', value: 'float64', remove: 'bool' }],
      },
    ],
    validateOnly: 'bool',
  },
  response: {
    throttleTimeMs: 'int32',
    entries: [
      '[]',
      { errorCode: 'int16', errorMessage: 'string?', entity: ['[]', { entityType: 'string', entityName: 'string?' }] },
    ],
  },
});

export const DescribeUserScramCredentials = api({
  key: 50,
  name: 'DescribeUserScramCredentials',
  versions: [0, 0],
  flexible: 0,
  request: { users: ['[]?', { name: 'string' }] },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    errorMessage: 'string?',
    results: [
      '[]',
      {
        user: 'string',
        errorCode: 'int16',
        errorMessage: 'string?',
        credentialInfos: ['[]', { mechanism: 'int8', iterations: 'int32' }],
      },
    ],
  },
});

export const AlterUserScramCredentials = api({
  key: 51,
  name: 'AlterUserScramCredentials',
  keepsRepeats: true,
  versions: [0, 0],
  flexible: 0,
  request: {
    deletions: ['[]', { name: 'string', mechanism: 'int8' }],
    upsertions: [
      '[]',
      { name: 'string', mechanism: 'int8', iterations: 'int32', salt: 'bytes', saltedPassword: 'bytes' },
    ],
  },
  response: {
    throttleTimeMs: 'int32',
    results: ['[]', { user: 'string', errorCode: 'int16', errorMessage: 'string?' }],
  },
});
