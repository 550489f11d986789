/** RabbitMQ's routes for users, permissions and policies. `node.access` validates every value, and refuses unsupported ones. */
import type { AccessChange } from '../../access/access-changes.js';
import type { UserDescription } from '../../access/access-listing.js';
import type { PasswordHash, Permission, Policy } from '../../access/access-model.js';
import { argumentsOf } from '../../declarations/amqp-rules.js';
import { isBlank } from '../../declarations/given.js';
import { tagsOf } from '../../declarations/rabbitmq-access.js';
import { integer } from '../api/parsers.js';
import { fieldsOf, found, type Handler, isInScope, type Request, type Routes, stored } from './request.js';

const HASHING_PREFIX = 'rabbit_password_hashing_';

const listPolicies: Handler = async (request) => (await policiesOf(request)).map(policyDefinition);
/** The handler for resource types that the cluster does not support, whose lists are always empty. */
const none: Handler = () => [];
const noneOfUser: Handler = async (request) => {
  found((await usersOf(request))[0]);
  return [];
};

export const accessRoutes: Routes = {
  'GET /users': async (request) => (await usersOf(request)).map(userDefinition),

  async 'GET /users/without-permissions'({ data }) {
    const { users, permissions } = await data.node.access.describe();
    const permitted = new Set(permissions.map(({ user }) => user));
    return users.filter(({ name }) => !permitted.has(name)).map(userDefinition);
  },

  'GET /users/:user': async (request) => userDefinition(found((await usersOf(request))[0])),

  async 'PUT /users/:user'(request) {
    const fields = fieldsOf(request.body, 'password', 'password_hash', 'hashing_algorithm', 'tags', 'limits');
    if (!isBlank(fields.limits)) throw fields.limits!.invalid('users have no limits');
    const [password, hash] = [fields.password?.text(), fields.password_hash?.text()];
    const algorithm = (fields.hashing_algorithm?.text() || 'sha256').replace(HASHING_PREFIX, '').toLowerCase();
    const isNew = (await usersOf(request)).length === 0;
    await change(request, {
      type: 'set-user',
      name: request.path.user,
      ...(fields.tags && { tags: tagsOf(fields.tags) }),
      ...(password && { password }),
      ...(hash && { passwordHash: { algorithm, hash } as PasswordHash }),
      // As in RabbitMQ, a request without a password or hash removes the password.
      ...(!password && !hash && { password: null }),
    });
    return stored(isNew);
  },

  async 'DELETE /users/:user'(request) {
    return change(request, { type: 'remove-user', name: found((await usersOf(request))[0]).name });
  },

  async 'POST /users/bulk-delete'(request) {
    const names = request.body.required('users', fieldsOf(request.body, 'users').users).items();
    return change(request, ...names.map((name) => ({ type: 'remove-user', name: name.text() }) as const));
  },

  'GET /permissions': permissionsOf,
  'GET /vhosts/:vhost/permissions': permissionsOf,
  'GET /permissions/:vhost/:user': async (request) => found((await permissionsOf(request))[0]),

  async 'GET /users/:user/permissions'(request) {
    found((await usersOf(request))[0]);
    return permissionsOf(request);
  },

  async 'PUT /permissions/:vhost/:user'(request) {
    const { body, path } = request;
    const fields = fieldsOf(body, 'configure', 'write', 'read');
    const pattern = (key: keyof typeof fields): string => body.required(key, fields[key]).text();
    const patterns = { configure: pattern('configure'), write: pattern('write'), read: pattern('read') };
    const isNew = (await permissionsOf(request)).length === 0;
    await change(request, { type: 'set-permission', permission: { user: path.user, vhost: path.vhost, ...patterns } });
    return stored(isNew);
  },

  async 'DELETE /permissions/:vhost/:user'(request) {
    const { user, vhost } = found((await permissionsOf(request))[0]);
    return change(request, { type: 'remove-permission', user, vhost });
  },

  'GET /policies': listPolicies,
  'GET /policies/:vhost': listPolicies,
  'GET /policies/:vhost/:name': async (request) => policyDefinition(found((await policiesOf(request))[0])),

  async 'PUT /policies/:vhost/:name'(request) {
    const { body, path } = request;
    const fields = fieldsOf(body, 'pattern', 'definition', 'priority', 'apply-to');
    const policy: Policy = {
      vhost: path.vhost,
      name: path.name,
      pattern: body.required('pattern', fields.pattern).text(),
      applyTo: (fields['apply-to']?.text() || 'all') as Policy['applyTo'],
      priority: integer(-(2 ** 31), 2 ** 31)(fields.priority?.value ?? 0, 'priority'),
      definition: argumentsOf(body.required('definition', fields.definition)) as Policy['definition'],
    };
    const isNew = (await policiesOf(request)).length === 0;
    await change(request, { type: 'set-policy', policy });
    return stored(isNew);
  },

  async 'DELETE /policies/:vhost/:name'(request) {
    const { vhost, name } = found((await policiesOf(request))[0]);
    return change(request, { type: 'remove-policy', vhost, name });
  },

  'GET /topic-permissions': none,
  'GET /operator-policies': none,
  'GET /operator-policies/:vhost': none,
  'GET /parameters': none,
  'GET /global-parameters': none,
  'GET /vhost-limits': none,
  'GET /vhost-limits/:vhost': none,
  'GET /user-limits': none,
  'GET /user-limits/:user': noneOfUser,
  'GET /users/:user/topic-permissions': noneOfUser,
  'GET /vhosts/:vhost/topic-permissions': none,
  'GET /parameters/:kind': none,
  'GET /parameters/:kind/:vhost': none,
};

/** A user's entry in exported definitions, without any secrets. */
export function userDefinition({ name, tags, hashAlgorithm = 'sha256' }: UserDescription): object {
  return { name, tags, hashing_algorithm: HASHING_PREFIX + hashAlgorithm, limits: {} };
}

export function policyDefinition({ applyTo, ...policy }: Policy): object {
  return { ...policy, 'apply-to': applyTo };
}

async function change({ data, caller }: Request, ...changes: AccessChange[]): Promise<undefined> {
  await data.node.access.change(changes, { by: caller.access, origin: caller.origin });
}

/** The user that the request's path names, or all users if it names none. The next two functions filter likewise. */
async function usersOf({ data, path }: Request): Promise<UserDescription[]> {
  return (await data.node.access.describe()).users.filter(({ name }) => name === (path.user || name));
}

async function permissionsOf(request: Request): Promise<Permission[]> {
  const { permissions } = await request.data.node.access.describe();
  return permissions.filter((each) => isInScope(request, each) && each.user === (request.path.user || each.user));
}

export async function policiesOf(request: Request): Promise<Policy[]> {
  const { policies } = await request.data.node.access.describe();
  return policies.filter((each) => isInScope(request, each) && each.name === (request.path.name || each.name));
}
