/** DescribeAcls, CreateAcls and DeleteAcls. The rules of the ACL file are listed too, and cannot be deleted. */
import { type AccessChange, type AccessDescription, checkAccessChange } from '../../../main.js';
import { type Outcome, outcomeOf, requireOnCluster } from '../admin/requests.js';
import { CreateAcls, DeleteAcls, DescribeAcls } from '../protocol/apis/security.js';
import { Errors, errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { type Binding, type BindingFilter, bindingsOf, checkFilter, matches, ruleOf } from './acl-bindings.js';

/** The cost of checking one rule, in microseconds. */
const RULE_STEPS = 20;

type ListedRule = AccessDescription['rules'][number];

export function serveAcls(broker: Broker): void {
  broker.handle(
    DescribeAcls,
    [1, 3],
    async (filter, context) => {
      requireOnCluster(context, 'describe');
      checkFilter(filter);
      const resources = new Map<string, Binding & { readonly acls: Binding[] }>();
      const seen = new Set<string>();
      for (const rule of (await context.node.access.describe()).rules) {
        await context.budget.pace(RULE_STEPS);
        for (const binding of bindingsOf(rule)) {
          if (!matches(filter, binding) || seen.size === seen.add(JSON.stringify(binding)).size) continue;
          const key = `${binding.resourceType} ${binding.patternType} ${binding.resourceName}`;
          if (!resources.has(key)) resources.set(key, { ...binding, acls: [] });
          resources.get(key)!.acls.push(binding);
        }
      }
      return { errorMessage: null, resources: [...resources.values()] };
    },
    { failed: (_request, errorCode, errorMessage) => ({ errorCode, errorMessage }) },
  );

  broker.handle(
    CreateAcls,
    [1, 3],
    async ({ creations }, context) => {
      requireOnCluster(context, 'alter');
      const checked = await context.map(creations, (creation) =>
        outcomeOf(async () => {
          const rule = ruleOf({ ...creation, patternType: creation.resourcePatternType });
          const change: AccessChange = { type: 'add-rule', rule };
          await checkAccessChange(change);
          return { change };
        }),
      );
      const stored = await store(
        checked.flatMap(({ change }) => change ?? []),
        context,
      );
      return { results: checked.map((outcome) => (outcome.change === undefined ? outcome : stored)) };
    },
    {
      failed: ({ creations }, errorCode, errorMessage) => ({
        results: creations.map(() => ({ errorCode, errorMessage })),
      }),
    },
  );

  broker.handle(
    DeleteAcls,
    [1, 3],
    async ({ filters }, context) => {
      requireOnCluster(context, 'alter');
      const { rules } = await context.node.access.describe();
      // Report a rule only for the first filter that matches it, so that repeated filters cannot inflate the response.
      const left = new Map(rules.map((rule) => [rule, bindingsOf(rule)]));
      const changes: AccessChange[] = [];
      const filterResults = [];
      for (const filter of filters) {
        await context.budget.pace(1 + left.size);
        filterResults.push(await outcomeOf(async () => ({ matchingAcls: take(filter, left, changes) })));
      }
      const stored = await store(changes, context);
      return { filterResults: stored.errorCode === Errors.NONE ? filterResults : filters.map(() => stored) };
    },
    {
      failed: ({ filters }, errorCode, errorMessage) => ({
        filterResults: filters.map(() => ({ errorCode, errorMessage })),
      }),
    },
  );
}

/** Removes the rules that match a filter from `left`, and adds a change to `changes` for each deletable one. */
function take(
  filter: BindingFilter,
  left: Map<ListedRule, readonly Binding[]>,
  changes: AccessChange[],
): (Binding & Outcome)[] {
  checkFilter(filter);
  return [...left].flatMap(([listed, bindings]) => {
    const matching = bindings.filter((binding) => matches(filter, binding));
    if (matching.length === 0) return [];
    left.delete(listed);
    const { source, ...rule } = listed;
    let obstacle: string | undefined;
    if (source === 'node') obstacle = "This rule is in the nodes' ACL file: remove it there.";
    else if (matching.length < bindings.length)
      obstacle = `This is part of the rule "${rule.may} on ${rule.on}": remove it whole, with "varve acl remove".`;
    else changes.push({ type: 'remove-rule', rule });
    const outcome =
      obstacle === undefined
        ? { errorCode: Errors.NONE, errorMessage: null }
        : errorFieldsOf(new KafkaError('INVALID_REQUEST', obstacle));
    return matching.map((binding) => ({ ...binding, ...outcome }));
  });
}

export function store(
  changes: readonly AccessChange[],
  { node, connection, origin }: RequestContext,
): Promise<Outcome> {
  return outcomeOf(() => node.access.change(changes, { by: connection.transport.access, origin }));
}
