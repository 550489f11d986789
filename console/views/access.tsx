/** Users, their rights, policies and quotas. */
import type { ComponentChildren, VNode } from 'preact';
import type { Access, PermissionRow, PolicyRow, QuotaRow, Session, UserRow } from '../api.js';
import { Button, shownValue } from '../components/form.js';
import { Badge, Card, Loaded, Name, Tabs, View } from '../components/layout.js';
import { type Column, Table } from '../components/table.js';
import { count, visible } from '../format.js';
import { param, setParams } from '../location.js';
import { usePoll } from '../polling.js';
import * as forms from './access-forms.js';

const POLL_MS = 5000;
const ROWS_SHOWN = 200;

interface EntriesProps<Row> {
  title: string;
  rows: Row[];
  columns: Column<Row>[];
  empty: string;
  add: [label: string, run: () => void];
  edit?(row: Row): void;
  remove(row: Row): void;
  children?: ComponentChildren;
}

/** A table whose rows can be changed, unless they come from a file of the node. */
function Entries<Row extends object>({ title, add, edit, remove, children, ...table }: EntriesProps<Row>): VNode {
  const search = param('search')?.toLowerCase() ?? '';
  const rows = table.rows.filter((row) => Object.values(row).join('\n').toLowerCase().includes(search));
  const controls = (row: Row): VNode =>
    'source' in row && row.source === 'node' ? (
      <Badge>from a file</Badge>
    ) : (
      <div class="controls">
        {edit && <Button label="Edit" run={() => edit(row)} />}
        <Button label="Remove" tone="danger" run={() => remove(row)} />
      </div>
    );
  return (
    <Card title={title} aside={<Button label={add[0]} tone="primary" run={add[1]} />}>
      {children}
      {rows.length > ROWS_SHOWN && (
        <p class="notice warning">
          These are {ROWS_SHOWN} of {count(rows.length)}. Filter to see the others.
        </p>
      )}
      <Table
        label={`List of ${title}`}
        rows={rows.slice(0, ROWS_SHOWN)}
        columns={[...table.columns, { label: 'Actions', class: 'control', cell: controls }]}
        idOf={(row) => JSON.stringify(row)}
        empty={table.rows.length > 0 ? 'Nothing matches the filter.' : table.empty}
      />
    </Card>
  );
}

/** A column of untrusted text, which may be empty. */
function text<Row>(label: string, of: (row: Row) => string | undefined, classes?: string): Column<Row> {
  return { label, class: classes, cell: (row) => of(row) && <Name of={of(row)!} /> };
}

interface SectionProps {
  access: Access;
  session: Session;
}

function Users({ access, session }: SectionProps): VNode {
  return (
    <Entries<UserRow>
      title="Users"
      rows={access.users}
      columns={[
        text('Name', ({ name }) => name),
        text('Tags', ({ tags }) => tags.join(', ')),
        text('Password', ({ hasPassword }) => (hasPassword ? 'set' : 'none'), 'muted minor'),
      ]}
      empty="There are no users in the cluster or in the node’s users file."
      add={['New user', () => forms.editUser(access, session)]}
      edit={(user) => forms.editUser(access, session, user)}
      remove={(user) => forms.removeUser(user, session)}
    />
  );
}

function Rights({ access }: SectionProps): VNode {
  return (
    <>
      <Entries<Access['rules'][number]>
        title="ACL rules"
        rows={access.rules}
        columns={[
          text('Who', ({ who }) => who),
          {
            label: 'Effect',
            cell: ({ isDeny }) => <Badge tone={isDeny ? 'critical' : 'ok'}>{isDeny ? 'deny' : 'allow'}</Badge>,
          },
          text('Right', ({ may }) => may),
          text('On', forms.resourceOf),
          text('From', ({ host }) => host ?? 'anywhere'),
        ]}
        empty="There are no rules."
        add={['New rule', () => forms.addRule(access)]}
        remove={forms.removeRule}
      >
        <p class="muted">
          {access.isEnforced
            ? `Clients may do only what a rule or a permission allows. Unless the nodes’ settings enforce ACLs, the first stored rule has caused that. ${forms.UNDO_ENFORCEMENT}`
            : 'Only stored users are bound by rules.'}
        </p>
      </Entries>
      <Entries<PermissionRow>
        title="Permissions on virtual hosts"
        rows={access.permissions}
        columns={[
          text('User', ({ user }) => user),
          text('Virtual host', ({ vhost }) => vhost),
          text('Configure', ({ configure }) => configure),
          text('Write', ({ write }) => write),
          text('Read', ({ read }) => read),
        ]}
        empty="There are no permissions."
        add={['New permission', () => forms.editPermission(access)]}
        edit={(permission) => forms.editPermission(access, permission)}
        remove={forms.removePermission}
      />
    </>
  );
}

function Policies({ access }: SectionProps): VNode {
  const settingText = ([name, value]: [string, unknown]): string =>
    `${name}: ${shownValue(forms.POLICY_KEYS.find((input) => input.name === name) ?? { name, label: name }, value)}`;
  return (
    <Entries<PolicyRow>
      title="Policies"
      rows={access.policies}
      columns={[
        text('Name', ({ name }) => name),
        text('Virtual host', ({ vhost }) => vhost, 'minor'),
        text('Pattern', ({ pattern }) => pattern),
        text('Applies to', ({ applyTo }) => applyTo, 'minor'),
        text('Priority', ({ priority }) => `${priority}`, 'number minor'),
        {
          label: 'Settings',
          cell: ({ definition }) =>
            Object.entries(definition).map((setting) => <p key={setting[0]}>{visible(settingText(setting))}</p>),
        },
      ]}
      empty="There are no policies. A policy gives settings to the AMQP queues or exchanges whose names match."
      add={['New policy', () => forms.editPolicy(access)]}
      edit={(policy) => forms.editPolicy(access, policy)}
      remove={forms.removePolicy}
    />
  );
}

function Quotas({ access }: SectionProps): VNode {
  const limits = forms.QUOTA_LIMITS.map((input) =>
    text<QuotaRow>(input.label, (quota) => shownValue(input, quota[input.name as keyof QuotaRow]), 'number'),
  );
  return (
    <Entries<QuotaRow>
      title="Quotas"
      rows={access.quotas}
      columns={[
        text('User', ({ user }) => forms.entityName(user)),
        text('Client id', ({ clientId }) => forms.entityName(clientId)),
        ...limits,
      ]}
      empty="There are no quotas."
      add={['New quota', () => forms.editQuota(access)]}
      edit={(quota) => forms.editQuota(access, quota)}
      remove={forms.removeQuota}
    />
  );
}

const SECTIONS = new Map([
  ['users', { label: 'Users', Section: Users }],
  ['rights', { label: 'Rights', Section: Rights }],
  ['policies', { label: 'Policies', Section: Policies }],
  ['quotas', { label: 'Quotas', Section: Quotas }],
]);

export function AccessView({ session }: { session: Session }): VNode {
  const tab = param('tab') ?? 'users';
  const { Section = Users } = SECTIONS.get(tab) ?? {};
  const filter = (
    <input
      type="search"
      aria-label="Filter"
      placeholder="Filter"
      value={param('search') ?? ''}
      onInput={({ currentTarget }) => setParams({ search: currentTarget.value || undefined })}
    />
  );
  return (
    <View title="Access" about="Who may do what, on every node and listener." actions={filter}>
      <Tabs current={tab} tabs={Array.from(SECTIONS, ([id, { label }]) => [id, label])} />
      <Loaded from={usePoll('GET /v1/access', {}, POLL_MS)} what="users and rights">
        {(access) => <Section access={access} session={session} />}
      </Loaded>
    </View>
  );
}
