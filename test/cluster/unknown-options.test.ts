import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Node } from '../../src/main.js';
import { temporaryDirectory } from '../temporary-directory.js';

const options = () => ({
  nodeId: 1,
  clusterId: 'test',
  dataDirectory: join(temporaryDirectory(), 'data'),
  listen: { host: '127.0.0.1', port: 0 },
  formatIfMissing: true,
  store: { temporary: true },
});

test.each([
  ['rak', 'a', 'rack'],
  ['electionMS', 500, 'electionMs'],
  ['accesFile', 'acl.yaml', 'accessFile'],
  ['access_file', 'acl.yaml', 'accessFile'],
  ['accessFiel', 'acl.yaml', 'accessFile'],
  ['aclFile', 'acl.yaml', 'accessFile'],
  ['authorise', () => false, 'authorize'],
  ['authorizer', () => false, 'authorize'],
  ['userFile', 'users.yaml', 'usersFile'],
  ['TLS', { certFile: 'a', keyFile: 'b', caFile: 'c' }, 'tls'],
])('a node refuses the option %s before it touches its folder', async (name, value, meant) => {
  const given = { ...options(), [name]: value };
  await expect(Node.start(given)).rejects.toMatchObject({
    code: 'INVALID_CONFIG',
    message: expect.stringContaining(`no option "${name}"; did you mean "${meant}"?`),
  });
  expect(existsSync(given.dataDirectory)).toBe(false);
});

test('an unknown option passes if it is undefined, and a node takes its own options again', async () => {
  const node = await Node.start({ ...options(), ...{ unset: undefined } });
  await node.close();
  await (await Node.start(node.options)).close();
});
