/** The dialogs of the access view. A form that creates an entry refuses the name of an existing one, which the node would replace. */
import { KAFKA_RIGHTS } from '../../src/access/access-model.js';
import {
  type Access,
  call,
  events,
  manage,
  newName,
  type PermissionRow,
  type PolicyRow,
  type QuotaRow,
  type Rule,
  type Session,
  type UserRow,
} from '../api.js';
import { askFor, askToRemove, type Input } from '../components/form.js';
import { dropsMessages, messagesUnder, saveIfConfirmed } from './deleting-changes.js';

export const UNDO_ENFORCEMENT =
  'Removing the rule does not undo that: remove all rules with “varve acl remove”, and then run “varve acl disable”.';

const RIGHTS = ['produce', 'consume', 'admin', 'all'];
const RESOURCES = ['topic', 'group', 'transactionalId', 'queue', 'exchange', 'cluster', 'all'];
const POLICY_TARGETS = ['queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges', 'all'];

/** The policy keys that the form offers. A policy keeps any other keys that it has. */
export const POLICY_KEYS: Input[] = [
  { name: 'message-ttl', label: 'Message lifetime', kind: 'duration' },
  { name: 'expires', label: 'Delete when unused for', kind: 'duration' },
  { name: 'max-length', label: 'Most messages', kind: 'count' },
  { name: 'max-length-bytes', label: 'Largest size', kind: 'size' },
  {
    name: 'overflow',
    label: 'When full',
    choices: ['drop-head', 'reject-publish', 'reject-publish-dlx'],
    placeholder: 'Not set',
  },
  { name: 'delivery-limit', label: 'Most redeliveries', kind: 'count' },
  { name: 'dead-letter-exchange', label: 'Dead letters to' },
  { name: 'dead-letter-routing-key', label: 'Dead letters’ key' },
  { name: 'consumer-timeout', label: 'Time to acknowledge', kind: 'duration' },
  { name: 'max-age', label: 'Retention of a stream', placeholder: 'Such as 12h or 7D' },
  { name: 'alternate-exchange', label: 'Unrouted messages to' },
];

/** The name of a default quota entity, as Kafka's tools print it. */
const DEFAULT_ENTITY = '<default>';
export const QUOTA_LIMITS: Input[] = [
  { name: 'produceBytesPerSecond', label: 'Produce', alias: 'producer_byte_rate', kind: 'rate' },
  { name: 'consumeBytesPerSecond', label: 'Consume', alias: 'consumer_byte_rate', kind: 'rate' },
  { name: 'maxConnections', label: 'Connections', kind: 'count' },
];

function refuseExisting(exists: boolean, what: string): void {
  if (exists) throw new Error(`${what} already exists: edit it instead`);
}

export function editUser({ users }: Access, session: Session, user?: UserRow): void {
  const anonymous =
    session.user === null && ' A user without the tag “administrator” has only the rights that you give it.';
  askFor<{ name: string; password?: string; tags?: string; rocketmq: boolean }>({
    title: user ? `User ${user.name}` : 'New user',
    about: user ? undefined : `The user can log in on every listener.${anonymous || ' Give it rights next.'}`,
    inputs: [
      ...(user ? [] : [{ name: 'name', label: 'Name', required: true }]),
      { name: 'password', label: 'Password', kind: 'password', required: !user, placeholder: user && 'Unchanged' },
      { name: 'tags', label: 'Tags', placeholder: 'administrator, monitoring', isWide: !user },
      {
        name: 'rocketmq',
        label: 'Store the password in plain text too, which RocketMQ needs',
        kind: 'flag',
        isWide: true,
      },
    ],
    initial: user,
    verb: user ? 'Save' : 'Create',
    async run({ name: typed, password, tags = '', rocketmq }) {
      const name = user?.name ?? newName(typed);
      refuseExisting(!user && users.some((each) => each.name === name), `user ${name}`);
      if (password === undefined && rocketmq !== user?.rocketmq)
        throw new Error('type the password to change how it is stored');
      const secret = password === undefined ? {} : { password, rocketmq };
      await call('POST /v1/user/set', { user: name, tags: tags.split(/[\s,]+/).filter(Boolean), ...secret });
      // Creating the first user makes login necessary, and changing one's own user may end the session.
      events.dispatchEvent(new Event('session'));
      return `Saved user ${name}.`;
    },
  });
}

export function removeUser({ name }: UserRow, session: Session): void {
  const about = 'The user can no longer log in, and loses its permissions. ACL rules that name it stay.';
  const remove = async (): Promise<unknown> => {
    if (name === session.user) throw new Error('you are logged in as this user: remove it with "varve user remove"');
    return manage('DELETE', ['users', name]);
  };
  askToRemove(`user ${name}`, about, remove, name);
}

export function resourceOf({ on, name, isPrefix }: Rule): string {
  if (on === 'cluster' || on === 'all') return on === 'all' ? 'everything' : 'the cluster';
  return isPrefix ? `${on}s ${name}*` : `${on} ${name}`;
}

export function addRule({ isEnforced }: Access): void {
  askFor<Omit<Rule, 'isPrefix'> & { effect: string }>({
    title: 'New rule',
    about:
      !isEnforced &&
      `Unless the nodes have --enforce-acls off, the first rule locks out every client that no rule names: running producers and consumers are refused at once. You keep “admin” on the cluster, but see no topic or queue until a rule gives you one. ${UNDO_ENFORCEMENT}`,
    inputs: [
      { name: 'who', label: 'Who', placeholder: 'User:alice, Group:ops, CN:orders or *', required: true },
      { name: 'effect', label: 'Effect', choices: ['allow', ['deny', 'deny, whatever else allows it']] },
      {
        name: 'may',
        label: 'Right',
        choices: [...RIGHTS, ...KAFKA_RIGHTS.map((right): [string, string] => [right, `${right} (Kafka)`])],
      },
      { name: 'on', label: 'On', choices: RESOURCES },
      { name: 'name', label: 'Name', placeholder: 'orders, orders-* or *' },
      { name: 'host', label: 'From', placeholder: 'Anywhere, or such as 10.1.0.0/16' },
    ],
    verb: 'Add',
    async run({ name = '', effect, ...rest }) {
      const isPrefix = name.endsWith('*');
      const rule = {
        ...rest,
        name: isPrefix ? name.slice(0, -1) : name,
        isPrefix,
        ...(effect === 'deny' && { isDeny: true }),
      };
      await call('POST /v1/rule/add', { rule });
      events.dispatchEvent(new Event('session'));
      return `Added a rule for ${rest.who}.`;
    },
  });
}

export function removeRule({ source, ...rule }: Access['rules'][number]): void {
  const about = `It ${rule.isDeny ? 'denies' : 'allows'} “${rule.may}” on ${resourceOf(rule)}. The change applies at once, also to you.`;
  askToRemove(`a rule for ${rule.who}`, about, () => call('POST /v1/rule/remove', { rule }));
}

export function editPermission({ users, vhosts, permissions }: Access, permission?: PermissionRow): void {
  const stored = users.filter(({ source }) => source === 'cluster').map(({ name }) => name);
  const key: Input[] = [
    { name: 'user', label: 'User', choices: stored },
    { name: 'vhost', label: 'Virtual host', choices: vhosts },
  ];
  const pattern = (name: string, label: string): Input => ({
    name,
    label,
    kind: 'exact',
    placeholder: 'Nothing',
    isWide: true,
  });
  askFor<Partial<PermissionRow>>({
    title: permission ? `Permission of ${permission.user} on ${permission.vhost}` : 'New permission',
    about: 'Each is a regular expression for the names of queues and exchanges; .* matches all.',
    inputs: [
      ...(permission ? [] : key),
      pattern('configure', 'Configure'),
      pattern('write', 'Write'),
      pattern('read', 'Read'),
    ],
    initial: permission,
    verb: 'Save',
    async run({ user = permission?.user, vhost = permission?.vhost ?? '/', configure = '', write = '', read = '' }) {
      if (user === undefined) throw new Error('only stored users have permissions: create a user first');
      const exists = permissions.some((each) => each.user === user && each.vhost === vhost);
      refuseExisting(!permission && exists, 'this permission');
      await manage('PUT', ['permissions', vhost, user], { configure, write, read });
      return `Saved the permission of ${user}.`;
    },
  });
}

export function removePermission({ user, vhost }: PermissionRow): void {
  const about = `The user loses it on the virtual host ${vhost} at once.`;
  askToRemove(`the permission of ${user}`, about, () => manage('DELETE', ['permissions', vhost, user]));
}

export function editPolicy({ vhosts, policies }: Access, policy?: PolicyRow): void {
  const key: Input[] = [
    { name: 'name', label: 'Name', required: true },
    { name: 'vhost', label: 'Virtual host', choices: vhosts },
  ];
  askFor<Partial<PolicyRow>>({
    title: policy ? `Policy ${policy.name}` : 'New policy',
    about: 'Only the matching policy with the highest priority applies. Write “10 minutes” or “500 MiB”.',
    inputs: [
      ...(policy ? [] : key),
      {
        name: 'pattern',
        label: 'Names that match',
        kind: 'exact',
        placeholder: 'A regular expression',
        required: !policy,
      },
      { name: 'applyTo', label: 'Applies to', choices: POLICY_TARGETS },
      { name: 'priority', label: 'Priority', kind: 'count', placeholder: '0' },
      ...POLICY_KEYS.map((input) => ({ ...input, alias: input.name })),
    ],
    initial: { ...policy, ...policy?.definition },
    verb: 'Save',
    async run({ name: typed, vhost = policy?.vhost ?? '/', pattern = '', applyTo = '', priority = 0 }, changes) {
      const name = policy?.name ?? newName(typed);
      refuseExisting(!policy && policies.some((each) => each.name === name && each.vhost === vhost), `policy ${name}`);
      const definition = { ...policy?.definition };
      for (const { name: key } of POLICY_KEYS) {
        const value = changes[key];
        // An empty value names the default exchange. It cannot be typed into the form, so it is kept.
        if (value === null && definition[key] !== '') delete definition[key];
        else if (value !== null && value !== undefined) definition[key] = value;
      }
      const save = async (): Promise<string> => {
        await manage('PUT', ['policies', vhost, name], { pattern, 'apply-to': applyTo, priority, definition });
        return `Saved policy ${name}.`;
      };
      const wanted = { vhost, name, pattern, applyTo, priority, definition };
      if (!dropsMessages(wanted, policy)) return save();
      return saveIfConfirmed({ name, noun: 'message', most: await messagesUnder(wanted), save });
    },
  });
}

export function removePolicy({ vhost, name }: PolicyRow): void {
  const about = 'Its queues and exchanges go back to their own arguments, or to the next policy that matches.';
  askToRemove(`policy ${name}`, about, () => manage('DELETE', ['policies', vhost, name]));
}

export function entityName(name: string | null | undefined): string | undefined {
  return name === null ? DEFAULT_ENTITY : name;
}

function ownerOf({ user, clientId }: QuotaRow): string {
  const parts = [
    user !== undefined && `user ${entityName(user)}`,
    clientId !== undefined && `client id ${entityName(clientId)}`,
  ];
  return parts.filter(Boolean).join(' with ');
}

export function editQuota({ quotas }: Access, quota?: QuotaRow): void {
  const key: Input[] = [
    { name: 'user', label: 'User', placeholder: 'Any' },
    { name: 'clientId', label: 'Client id', placeholder: 'Any' },
  ];
  askFor<{ user?: string; clientId?: string }>({
    title: quota ? `Quota of ${ownerOf(quota)}` : 'New quota',
    about: `The limits hold on each node. Write “10 MiB/s”.${quota ? '' : ` The name ${DEFAULT_ENTITY} gives them to each user or client id that has no quota.`}`,
    inputs: [...(quota ? [] : key), ...QUOTA_LIMITS.map((input) => ({ ...input, placeholder: 'No limit' }))],
    initial: quota,
    verb: 'Save',
    async run(values, changes) {
      const [user, clientId] = quota
        ? [quota.user, quota.clientId]
        : [values.user, values.clientId].map((name) => (name === DEFAULT_ENTITY ? null : name));
      const exists = quotas.some((each) => each.user === user && each.clientId === clientId);
      refuseExisting(!quota && exists, 'this quota');
      if (!quota && !QUOTA_LIMITS.some(({ name }) => name in changes)) throw new Error('give at least one limit');
      await call('POST /v1/quota/set', { ...changes, user, clientId });
      return `Saved the quota of ${ownerOf({ user, clientId })}.`;
    },
  });
}

export function removeQuota(quota: QuotaRow): void {
  const none = Object.fromEntries(QUOTA_LIMITS.map(({ name }) => [name, null]));
  const about = 'Its clients fall under the next quota that matches, or have no limit.';
  askToRemove(`the quota of ${ownerOf(quota)}`, about, () => call('POST /v1/quota/set', { ...quota, ...none }));
}
