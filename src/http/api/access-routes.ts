/** The console's routes for users, rights and quotas that RabbitMQ's API lacks. The node validates every value. */
import type { AccessChange } from '../../access/access-changes.js';
import type { AclRule } from '../../access/access-model.js';
import { VarveError } from '../../errors/errors.js';
import { DEFAULT_VHOST } from '../../exchange/routing/names.js';
import type { None, Rule } from './contract.js';
import type { Call, Handlers } from './handler.js';
import { flag, integer, listOf, nullable, optional, type Parser, plainObject, text } from './parsers.js';

const MAX_TAGS = 32;

const rule: Parser<Rule> = (value, name) => plainObject(value, name) as unknown as Rule;

export const accessRoutes = {
  'GET /v1/access': {
    fields: {},
    async handle(_, { caller, data }) {
      caller.require('admin');
      const { isEnforced, users, rules, permissions, policies, vhosts } = await data.node.access.describe();
      return {
        isEnforced,
        users: users.map(({ name, tags, hasPassword, rocketmq, source }) => ({
          name,
          tags,
          hasPassword,
          rocketmq,
          source,
        })),
        rules: [...rules],
        permissions: [...permissions],
        policies: [...policies],
        quotas: await data.node.quotas.list(),
        vhosts: [...new Set([DEFAULT_VHOST, ...vhosts.map(({ name }) => name)])],
      };
    },
  },

  'POST /v1/user/set': {
    fields: {
      user: text(),
      password: optional(secret),
      rocketmq: optional(flag),
      tags: optional(listOf(text(), MAX_TAGS)),
    },
    handle: ({ user, ...rest }, call) => change(call, { type: 'set-user', name: user, ...rest }, 'varve user set'),
  },

  'POST /v1/rule/add': {
    fields: { rule },
    handle: (request, call) => change(call, { type: 'add-rule', rule: request.rule as AclRule }, 'varve acl add'),
  },

  'POST /v1/rule/remove': {
    fields: { rule },
    handle: (request, call) => change(call, { type: 'remove-rule', rule: request.rule as AclRule }, 'varve acl remove'),
  },

  'POST /v1/quota/set': {
    fields: {
      user: optional(nullable(text())),
      clientId: optional(nullable(text())),
      produceBytesPerSecond: optional(nullable(integer(1))),
      consumeBytesPerSecond: optional(nullable(integer(1))),
      maxConnections: optional(nullable(integer(0))),
    },
    async handle(quota, { caller, data }) {
      caller.require('admin');
      await data.node.quotas.change([quota], { by: caller.access, origin: caller.origin });
      return {};
    },
  },
} satisfies Partial<Handlers>;

/** Passes a password through unchecked, since an error from the `text` parser would quote it. */
function secret(value: unknown): string {
  return value as string;
}

/** @param command makes the same change, even if that locks somebody out */
async function change({ caller, data }: Call, wanted: AccessChange, command: string): Promise<None> {
  caller.require('admin');
  if (await data.node.access.wouldLockOut([wanted], caller.access)) {
    const advice = `have another administrator make it, or use "${command}"`;
    throw new VarveError('INVALID_ARGUMENT', `this change would take admin on the cluster from you: ${advice}`);
  }
  await data.node.access.change([wanted], { by: caller.access, origin: caller.origin });
  return {};
}
