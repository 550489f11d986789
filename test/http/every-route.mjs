/** One call of every HTTP route, as an administrator, in an order in which each can succeed. The cluster needs an AMQP listener. */
import assert from 'node:assert/strict';

const text = (data) => ({ encoding: 'utf8', data });
const [topic, queue, group] = [{ topic: 'probe' }, { queue: 'probe' }, { group: 'probe', protocol: 'varve' }];
const rule = { who: 'User:probe', may: 'consume', on: 'topic', name: 'probe', isPrefix: false };
const message = { properties: {}, routing_key: 'probe', payload: 'x', payload_encoding: 'string' };
const BINDING = '/bindings/:vhost/e/:source/:kind/:destination';
/** The status of calls that name something that does not exist, such as a client's connection. */
const NOT_FOUND = 404;

const MANAGEMENT_READS = `
  /users /users/without-permissions /users/:user /permissions /vhosts/:vhost/permissions /permissions/:vhost/:user /users/:user/permissions
  /policies /policies/:vhost /policies/:vhost/:name /topic-permissions /operator-policies /operator-policies/:vhost /parameters
  /global-parameters /vhost-limits /vhost-limits/:vhost /user-limits /user-limits/:user /users/:user/topic-permissions
  /vhosts/:vhost/topic-permissions /parameters/:kind /parameters/:kind/:vhost /connections /vhosts/:vhost/connections
  /connections/username/:user /definitions /definitions/:vhost /nodes /whoami /cluster-name /overview /aliveness-test/:vhost
  /health/checks/is-in-service /health/checks/ready-to-serve-clients /health/checks/virtual-hosts /health/checks/local-alarms
  /health/checks/alarms /health/checks/node-is-quorum-critical /vhosts /vhosts/:vhost /queues /queues/detailed /queues/:vhost
  /queues/:vhost/:name /exchanges /exchanges/:vhost /exchanges/:vhost/:name /bindings /bindings/:vhost /consumers /consumers/:vhost
  /exchanges/:vhost/:name/bindings/source /exchanges/:vhost/:name/bindings/destination /queues/:vhost/:name/bindings ${BINDING} ${BINDING}/:key`;

/**
 * @param send makes a request, and returns its `status` and `text`
 * @param asked the id of the node that gets the requests. Another is made the leader of the partition that they use
 * @param eventually repeats a check until it passes
 * @returns the routes that were called
 */
export async function callEveryRoute(send, { asked, amqpPort, eventually }) {
  const called = new Set();
  const call = async (route, fields, { name = 'probe', status } = {}) => {
    called.add(route);
    const [method, pattern] = route.split(' ');
    const path = pattern.replaceAll(/:(\w+)/g, (_, part) => ({ kind: 'q', name })[part] ?? 'probe');
    const query = method === 'GET' && fields ? `?${new URLSearchParams(fields)}` : '';
    const answer = await send(method, path + query, method === 'GET' ? undefined : fields);
    assert.ok(status ? answer.status === status : answer.status < 300, `${route}: ${answer.status} ${answer.text}`);
    return /^[[{]/.test(answer.text) && !route.endsWith('export') ? JSON.parse(answer.text) : answer.text;
  };
  // Lists come from samples that are up to a second old, and a new partition first elects its leader.
  const soon = (...args) => eventually(() => call(...args));

  for (const path of ['/healthz', '/readyz', '/metrics', '/']) await soon(`GET ${path}`);
  await call('POST /v1/user/set', { user: 'probe', password: 'probe' });
  await call('POST /v1/rule/add', { rule });
  await call('POST /v1/rule/remove', { rule });
  await call('POST /v1/quota/set', { user: 'probe', maxConnections: null });
  await call('POST /v1/login', { user: 'probe', password: 'probe' });
  await call('POST /v1/logout', {});

  await call('POST /v1/topic-defaults', { settings: { retentionMs: null } });
  await call('POST /v1/topic/create', { ...topic, partitions: 1, replicas: 3 });
  await eventually(async () => {
    const [{ replicas }] = (await call('GET /v1/partitions', topic)).items;
    await call('POST /v1/partition/leader', {
      ...topic,
      partition: 0,
      node: replicas.find(({ node }) => node !== asked).node,
    });
  });
  const { offset } = await soon('POST /v1/topic/publish', { ...topic, value: text('x') });
  await call('POST /v1/topic/alter', { ...topic, settings: { retentionMs: 86_400_000 } });
  assert.deepEqual((await soon('GET /v1/topic/record', { ...topic, partition: 0, offset })).value.data, 'x');
  for (const path of ['topic', 'topic/records', 'topic/export']) await soon(`GET /v1/${path}`, topic);
  assert.equal((await soon('POST /v1/group/reset', { ...group, ...topic, to: 'earliest' })).resets.length, 1);
  await soon('GET /v1/group', group);
  await call('POST /v1/topic/partitions', { ...topic, partitions: 2 });

  await soon('POST /v1/queue/create', queue);
  await call('POST /v1/queue/create', { queue: 'probe-other' });
  for (const body of ['a', 'b']) await call('POST /v1/queue/publish', { ...queue, body: text(body) });
  await soon('GET /v1/queue', queue);
  const [{ ref }] = (await call('GET /v1/queue/messages', queue)).messages;
  await call('GET /v1/queue/message', { ...queue, ref });
  await call('POST /v1/queue/resend', { ...queue, ref, to: 'probe-other' });
  await call('POST /v1/queue/redrive', { ...queue, to: 'probe-other' });
  await call('POST /v1/queue/purge', { queue: 'probe-other' });
  await call('POST /v1/exchange/route', { exchange: 'amq.topic', routingKey: 'x' });
  const lists =
    'session overview topics topic-defaults groups queues consumers vhosts exchanges bindings connections transactions access';
  for (const list of lists.split(' ')) await call(`GET /v1/${list}`);
  await call('POST /v1/connection/close', { id: 'none' }, { status: NOT_FOUND });
  await call('POST /v1/node/fault', { node: 1, fault: 'resume' }, { status: NOT_FOUND });
  for (const name of ['probe', 'probe-other']) await call('POST /v1/queue/delete', { queue: name });
  await call('POST /v1/topic/delete', topic);

  await call('PUT /api/vhosts/:name', {});
  await call('PUT /api/users/:user', { password: 'probe', tags: '' });
  await call('PUT /api/permissions/:vhost/:user', { configure: '.*', write: '.*', read: '.*' });
  await call('PUT /api/policies/:vhost/:name', { pattern: '^probe', definition: { 'max-length': 9 } });
  await call('PUT /api/exchanges/:vhost/:name', { type: 'direct', durable: true });
  await call('PUT /api/queues/:vhost/:name', { durable: true });
  await call(`POST /api${BINDING}`, { routing_key: 'probe' });
  for (const path of [':name', ''])
    assert.ok((await call(`POST /api/exchanges/:vhost/${path}/publish`, message)).routed);
  const taking = { count: 1, ackmode: 'ack_requeue_false', encoding: 'auto' };
  assert.equal((await call('POST /api/queues/:vhost/:name/get', taking)).length, 1);
  for (const path of MANAGEMENT_READS.trim().split(/\s+/)) await soon(`GET /api${path}`);
  await call('GET /api/nodes/:name', undefined, { name: (await call('GET /api/nodes'))[0].name });
  await call('GET /api/health/checks/port-listener/:name', undefined, { name: amqpPort });
  await call('GET /api/health/checks/protocol-listener/:name', undefined, { name: 'amqp' });
  for (const method of ['GET', 'DELETE'])
    await call(`${method} /api/connections/:name`, undefined, { status: NOT_FOUND });
  for (const path of ['', '/:vhost']) await call(`POST /api/definitions${path}`, { queues: [] });
  const deletions = `/connections/username/:user /queues/:vhost/:name/contents ${BINDING}/:key /queues/:vhost/:name /exchanges/:vhost/:name
    /policies/:vhost/:name /permissions/:vhost/:user /users/:user /vhosts/:vhost`;
  for (const path of deletions.split(/\s+/)) await call(`DELETE /api${path}`);
  await call('POST /api/users/bulk-delete', { users: [] });
  return called;
}
