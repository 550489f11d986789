import * as varve from 'varve';
import * as kafka from 'varve/kafka';
import * as testing from 'varve/testing';
import { test } from 'vitest';
import readme from './readme.js';
import { fixture, inProcess, TIMEOUT_MS } from './scenarios.js';

test('the test fixture works from the installed package', () => fixture(testing), TIMEOUT_MS);
test('an in-process broker works from the installed package', () => inProcess(varve, kafka), TIMEOUT_MS);
readme((name, body) => test(name, body, TIMEOUT_MS));
