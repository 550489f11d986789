import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import * as varve from 'varve';
import * as kafka from 'varve/kafka';
import * as testing from 'varve/testing';
import scenarios from './scenarios.js';

const require = createRequire(import.meta.url);

test('the test fixture works from the installed package', () => scenarios.fixture(testing));
require('./readme.js')(test);
test('an in-process broker works from the installed package', () => scenarios.inProcess(varve, kafka));
test('import and require give the same classes', async () => {
  for (const name of scenarios.EXPORTS) assert.deepEqual({ ...require(name) }, { ...(await import(name)) });
});
