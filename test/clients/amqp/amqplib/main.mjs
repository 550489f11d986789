/** Runs the amqplib scenarios. */
import { consuming } from './consuming.mjs';
import { queueArguments } from './queue-arguments.mjs';
import { refusals } from './refusals.mjs';
import { routing } from './routing.mjs';
import { runScenarios } from './scenarios.mjs';
import { scheduling } from './scheduling.mjs';

await runScenarios({ ...routing, ...consuming, ...queueArguments, ...refusals, ...scheduling });
