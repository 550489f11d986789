/** Consumer groups. */
import { Admin } from '../../client/admin/admin.js';
import { VarveError } from '../../errors/errors.js';
import type { Caller } from './caller.js';
import type { GroupSort, PartitionName, ResetRequest } from './contract.js';
import { type Group, groupRow, totalLag } from './group-table.js';
import type { Handlers } from './handler.js';
import { Listing } from './lists.js';
import { flag, integer, object, optional, type Parser, resourceName, text } from './parsers.js';

const RESET_TIMEOUT_MS = 10_000;

const GROUPS = new Listing<Group, GroupSort>((group) => group.name, {
  name: (group) => group.name,
  protocol: (group) => group.protocol,
  lag: (group) => group.lag,
  members: (group) => group.members,
});

const position: Parser<ResetRequest['to']> = (value, name) => {
  if (value === 'earliest' || value === 'latest') return value;
  return typeof value === 'object'
    ? object<{ time: number }>({ time: integer(0) })(value, name)
    : integer(0)(value, name);
};

export const groupRoutes = {
  'GET /v1/groups': {
    fields: { ...GROUPS.fields, topic: optional(resourceName) },
    async handle({ topic, ...request }, { caller, data }) {
      const table = await data.groups.get();
      const groups = table.groups
        .filter(({ name }) => caller.may('any', { type: 'group', name }))
        .map((group) => asSeenBy(caller, group))
        .filter(({ topics }) => topic === undefined || topics.includes(topic));
      const page = await GROUPS.page(groups, request, table, data.paced());
      return { ...page, items: page.items.map(groupRow) };
    },
  },

  'GET /v1/group': {
    fields: { group: resourceName, protocol: text(255) },
    async handle({ group: name, protocol }, { caller, data }) {
      const resource = { type: 'group', name } as const;
      caller.require('any', resource);
      const { groups, at, unreachable } = await data.groups.get();
      const group = groups.find((each) => each.name === name && each.protocol === protocol);
      if (group !== undefined)
        return { ...asSeenBy(caller, group), at, unreachable, rights: caller.rightsOn(resource) };
      const what = `${protocol} group ${JSON.stringify(name)}`;
      if (unreachable.length === 0)
        throw new VarveError('UNKNOWN_GROUP', `${what} has no members or committed offsets`);
      throw new VarveError(
        'UNKNOWN_GROUP',
        `${what} is unknown to the nodes that answer; node ${unreachable[0]} does not`,
      );
    },
  },

  'POST /v1/group/reset': {
    fields: {
      group: resourceName,
      protocol: text(255),
      to: position,
      topic: optional(resourceName),
      partition: optional(integer(0)),
      dryRun: optional(flag),
    },
    isReadOnly: ({ dryRun }) => dryRun === true,
    async handle({ group, ...options }, { caller, data, signal }) {
      caller.require('consume', { type: 'group', name: group });
      const requireTopic = (name: string): void => caller.require('consume', { type: 'topic', name });
      if (options.topic !== undefined) requireTopic(options.topic);
      // If the HTTP client leaves, `signal` closes the admin client's connections, so the nodes drop a reset that is still on its way.
      const admin = new Admin({ node: data.node, requestTimeoutMs: RESET_TIMEOUT_MS, signal });
      try {
        // A dry run first, so that nothing changes unless every topic is allowed and every offset exists.
        const preview = await admin.resetGroup(group, { ...options, dryRun: true });
        const topics = new Set(preview.map(({ topic }) => topic));
        for (const topic of topics) requireTopic(topic);
        if (options.dryRun) return { resets: preview };
        const resets = [];
        for (const topic of topics) resets.push(...(await admin.resetGroup(group, { ...options, topic })));
        return { resets };
      } finally {
        await admin.close();
      }
    },
  },
} satisfies Partial<Handlers>;

/** Omits the topics that the caller may not see. */
function asSeenBy(caller: Caller, group: Group): Group {
  const topics = group.topics.filter((name) => caller.may('any', { type: 'topic', name }));
  if (topics.length === group.topics.length) return group;
  const known = new Set(topics);
  const isKnown = ({ topic }: PartitionName): boolean => known.has(topic);
  const partitions = group.partitions.filter(isKnown);
  const memberList = group.memberList.map((member) => ({ ...member, assignment: member.assignment.filter(isKnown) }));
  return { ...group, topics, partitions, memberList, lag: totalLag(partitions) };
}
