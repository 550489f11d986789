/** Export and import of definitions, of the cluster or of one virtual host. */
import { subscriptionInfoOf, topicsOf } from '../../brokers/activemq/jms/router.js';
import { decodeTable } from '../../exchange/format/field-table.js';
import { textOf } from '../../exchange/format/bytes.js';
import { plainTable } from '../../exchange/routing/descriptions.js';
import { qualify } from '../../exchange/routing/names.js';
import { argumentsInForce } from '../../exchange/routing/policies.js';
import { declaringNodeOf, isStream } from '../../exchange/routing/queue-declaration.js';
import { retentionOf } from '../../exchange/streams/retention.js';
import { topicOf } from '../../exchange/streams/topics.js';
import { COMPATIBLE_VERSION } from '../../exchange/virtual-host.js';
import { sourceOf } from '../../queue/contract/job-queues.js';
import { VERSION } from '../../cluster/version.js';
import { applyDeclarations } from '../../declarations/apply.js';
import type { Plan } from '../../declarations/declarations.js';
import { exportArguments, exportSettings } from '../../declarations/definition-extensions.js';
import { type Given, isBlank } from '../../declarations/given.js';
import { isOwnExport, readDefinitions } from '../../declarations/rabbitmq-definitions.js';
import { quoted } from '../../input/terminal-text.js';
import { isTransient } from '../../concurrency/retry.js';
import { warningHeaders } from './warning-headers.js';
import { policiesOf, policyDefinition, userDefinition } from './access-routes.js';
import { knownQueues, queueArguments, queueDefinition } from './queue-routes.js';
import { currentQueues, hasVhost, isInScope, queuesToChange, type Request, type Routes } from './request.js';
import { exchangeDefinition, exchangesOf } from './routing-routes.js';
import { vhostDefinition, vhostsOf } from './vhost-routes.js';

export const VERSIONS = {
  rabbitmq_version: COMPATIBLE_VERSION,
  product_name: 'Varve',
  product_version: VERSION,
};
const CLUSTER_SECTIONS = [
  'vhosts',
  'users',
  'permissions',
  'topic_permissions',
  'global_parameters',
  'varve_subscriptions',
];

export const definitionRoutes: Routes = {
  async 'GET /definitions'(request) {
    const { access, security } = request.data.node;
    const { users, permissions } = await access.describe();
    return {
      ...VERSIONS,
      rabbit_version: COMPATIBLE_VERSION,
      // SCRAM credentials cannot be expressed in RabbitMQ's definitions format.
      users: users
        .filter(({ source }) => source === 'cluster')
        .map((user) => ({
          ...userDefinition(user),
          password_hash: user.hasPassword ? security.users?.get(user.name)?.passwordHash?.hash : '',
        })),
      vhosts: (await vhostsOf(request)).map(vhostDefinition),
      permissions,
      topic_permissions: [],
      global_parameters: [],
      ...(await contentsOf(request)),
      ...(await subscriptionsOf(request)),
    };
  },

  async 'GET /definitions/:vhost'(request) {
    const sections = Object.entries(await contentsOf(request));
    const unplaced = sections.map(([key, items]) => [key, items.map((item) => ({ ...item, vhost: undefined }))]);
    return { ...VERSIONS, rabbit_version: COMPATIBLE_VERSION, ...Object.fromEntries(unplaced) };
  },

  'POST /definitions': (request) => apply(readDefinitions(request.body.value), request),
  'POST /definitions/:vhost': (request) => apply(planInVhost(request.body, request.path.vhost), request),
};

/**
 * Exclusive queues belong to their connections, and are left out with their bindings. So are the queues that the engine has created for
 * failed jobs: an imported one would not be covered by its source's rights.
 */
async function contentsOf(request: Request): Promise<Record<string, object[]>> {
  const queues = (await knownQueues(request)).filter(
    ({ isExclusive, queue }) => !isExclusive && sourceOf(queue) === undefined,
  );
  return {
    parameters: [],
    policies: (await policiesOf(request)).map(policyDefinition),
    queues: queues.map((each) => ({
      ...queueDefinition(each),
      ...(declaringNodeOf(each.queue) === undefined
        ? exportSettings(each.queue)
        : exportArguments('queue', queueArguments(each.queue))),
    })),
    exchanges: (await exchangesOf(request))
      .filter(({ name }) => name !== '' && !name.startsWith('amq.'))
      .map((each) => ({ ...exchangeDefinition(each), ...exportArguments('exchange', each.arguments) })),
    bindings: await bindingsOf(request, new Map(queues.map(({ name, label }) => [name, label]))),
  };
}

/** @param labels the labels of the exported queues, keyed by their names in the engine */
async function bindingsOf(request: Request, labels: ReadonlyMap<string, string>): Promise<object[]> {
  const { data } = request;
  const all = data.hasQueues ? [...(await currentQueues(data)).router.exchanges.bindings()] : [];
  return all.flatMap(({ source, destination, key, arguments: bytes }) => {
    const isQueue = 'id' in destination;
    const name = isQueue ? labels.get(destination.name) : destination.name;
    if (name === undefined || !isInScope(request, source) || !hasVhost(data, source.vhost)) return [];
    const args = decodeTable(bytes);
    return {
      source: source.name,
      vhost: source.vhost,
      destination: name,
      destination_type: isQueue ? 'queue' : 'exchange',
      routing_key: textOf(key),
      arguments: plainTable(args),
      ...exportArguments('binding', args),
    };
  });
}

async function subscriptionsOf({ data }: Request): Promise<{ varve_subscriptions?: object[] }> {
  const queues = data.hasQueues ? (await currentQueues(data)).catalog.queues : [];
  const durable = queues.flatMap(({ queue, kind, label, isExclusive }) => {
    const info = kind === 'subscription' && !isExclusive ? subscriptionInfoOf(queue) : undefined;
    if (info === undefined) return [];
    return {
      name: label,
      topics: topicsOf(info).map(({ name }) => name),
      selector: info.selector,
      except: info.except,
    };
  });
  return durable.length === 0 ? {} : { varve_subscriptions: durable };
}

/** Plans an import into one virtual host, whichever virtual hosts the entries name. */
function planInVhost(body: Given, vhost: string): Plan {
  const skipped: string[] = [];
  const sections = body.entries().map(([key, section]) => {
    if (CLUSTER_SECTIONS.includes(key)) {
      if (!isBlank(section)) skipped.push(`definitions: ${key}: no part of one virtual host`);
      return [key, []];
    }
    if (!Array.isArray(section.value)) return [key, section.value];
    return [key, section.items().map((item) => (item.isMapping ? { ...(item.value as object), vhost } : item.value))];
  });
  const plan = readDefinitions(Object.fromEntries(sections), { vhost });
  return { ...plan, skipped: [...skipped, ...plan.skipped] };
}

/**
 * Applies as much of an import plan as possible. If anything is left out the response is an error, because tools do not show the body of
 * a success. Settings without effect do not fail it: scripts expect RabbitMQ's 204.
 */
async function apply(plan: Plan, request: Request): Promise<Response> {
  const { data, body } = request;
  await queuesToChange(request);
  const skipped = [...plan.skipped];
  const run = (part: Partial<Plan>): Promise<void> =>
    applyDeclarations(
      data.node,
      { ...plan, ...part },
      ['amqp'],
      (error) => {
        if (isTransient(error) || error.code === 'CHANGE_FAILED') throw error;
        skipped.push(error.message);
      },
      request.caller.origin,
    );
  const isPlaced = ({ where, vhost }: { where: string; vhost: string }): boolean => {
    if (!hasVhost(data, vhost)) skipped.push(`${where}: virtual host ${quoted(vhost)} does not exist`);
    return hasVhost(data, vhost);
  };
  await run({ exchanges: [], queues: [], bindings: [], subscriptions: [] });
  await run({
    access: [],
    exchanges: plan.exchanges.filter(isPlaced),
    queues: plan.queues.filter(isPlaced),
    bindings: plan.bindings.filter(isPlaced),
  });
  const warnings = isOwnExport(body) ? plan.warnings : plan.warnings.concat(await unaskedRetentions(plan, data));
  if (warnings.length > 0)
    data.node.options.onEvent({ level: 'warn', event: 'import-warnings', details: { warnings } });
  const headers = warningHeaders(warnings);
  if (skipped.length === 0) return new Response(null, { status: 204, headers });
  const reason = `imported everything except: ${skipped.join('; ')}`;
  return Response.json({ error: 'bad_request', reason, skipped, warnings }, { status: 400, headers });
}

/** RabbitMQ keeps a stream without limits forever. Here its topic may have limits from the cluster's defaults, or from before. */
async function unaskedRetentions({ queues }: Plan, data: Request['data']): Promise<string[]> {
  const { topology } = (await currentQueues(data)).engine;
  return queues.flatMap(({ where, vhost, name }) => {
    const stream = topology.queue(qualify(vhost, name));
    const topic = stream && isStream(stream) && topicOf(data.node.cluster.view, stream);
    if (!topic) return [];
    const asked = retentionOf(argumentsInForce(stream, data.node.access));
    return (['retentionMs', 'retentionBytes'] as const)
      .filter((key) => asked[key] === undefined && (topic.settings[key] ?? -1) >= 0)
      .map(
        (key) =>
          `${where}: the unlimited retention of stream ${quoted(name)}: its topic ${quoted(topic.name)} has ` +
          `${key}=${topic.settings[key]}. Set it to -1 with "varve topic alter"`,
      );
  });
}
