/**
 * Flattens the type declarations of a built package into facts, one for each member, parameter and union alternative, so that an
 * addition leaves the existing facts true. Exported object types are referred to by name; others are spelled out, and may be renamed.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { API, SignatureKind, SymbolFlags, TypeFlags } from 'typescript/unstable/sync';

/** Names that the declarations expose, but that only the project's own simulator and tests use. */
const INTERNAL = new Set([
  'Node.start(2)',
  'Store.open',
  'BatchBuilderOptions.buffers',
  // Only the node constructs these.
  ...['RunningMachine', 'Cluster', 'ClusterAccess', 'MachineHandle', 'MachineSession'].map((name) => `new ${name}`),
  'new ClusterQuotas',
  'new amqp:ExchangeAccess',
  'new broker:BrokerConnection',
  // Only `table.streams` constructs this.
  'new table:TableStreams',
]);

/** Interfaces that only Varve implements, as their docstrings say. Like classes, they may gain members. */
const NOT_IMPLEMENTED = new Set([
  'Log',
  'ClientAccess',
  'BrokerSecurity',
  'queue:QueueEngine',
  'queue:Delivery',
  'queue:QueueConsumer',
  'torture:TrialClient',
]);

/**
 * @param entryPoints specifier → path of its declaration file
 * @param isPinned whether the release exports a name; a type that is exported only since then is still spelled out
 * @param withInternals whether `@internal` members are described too
 */
export function declaredTypes(root, entryPoints, scratch, isPinned, { withInternals = false } = {}) {
  const config = join(scratch, 'tsconfig.json');
  const typeRoots = [join(root, 'node_modules/@types')];
  const compilerOptions = { strict: true, module: 'nodenext', lib: ['es2023'], types: ['node'], typeRoots };
  writeFileSync(config, JSON.stringify({ compilerOptions, files: Object.values(entryPoints) }));
  const api = new API({ cwd: scratch });
  try {
    const { program, checker } = api.updateSnapshot({ openProject: config }).getProject(config);
    rememberAnswers(api.client);
    const exported = Object.entries(entryPoints).flatMap(([specifier, file]) =>
      checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file))).map((symbol) => ({
        name: specifier === 'varve' ? symbol.name : `${specifier.slice('varve/'.length)}:${symbol.name}`,
        symbol: symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol,
      })),
    );
    const folders = [join(root, 'dist'), scratch].map((folder) => folder.toLowerCase());
    return flatten(
      checker,
      exported.filter(({ name }) => isPinned(name)),
      folders,
      withInternals,
    );
  } finally {
    api.close();
  }
}

/** Each question to the checker is a round trip to the compiler's process, and most are asked many times. */
function rememberAnswers(client) {
  const ask = client.apiRequest.bind(client);
  const answers = new Map();
  client.apiRequest = (method, parameters) => {
    const question = method + JSON.stringify(parameters);
    if (!answers.has(question)) answers.set(question, ask(method, parameters));
    return answers.get(question);
  };
}

const marksInternals = new Map();

function mayBeInternal({ path }) {
  if (!marksInternals.has(path)) marksInternals.set(path, readFileSync(path, 'latin1').includes('@internal'));
  return marksInternals.get(path);
}

/** The parts of an intersection, or the types that a class or an interface extends, directly or through others. */
function ancestorsOf(type) {
  const bases = type.isClassOrInterface() ? type.getBaseTypes() : [];
  return (type.isIntersectionType() ? type.getTypes() : bases).flatMap((part) => [part, ...ancestorsOf(part)]);
}

function flatten(checker, exported, folders, withInternals) {
  const facts = new Set();
  const names = new Map(exported.toReversed().map(({ symbol, name }) => [symbol.id, name]));
  const isOurs = (symbol) =>
    symbol.declarations.some(({ path }) => folders.some((folder) => path.toLowerCase().startsWith(folder)));
  const nameOf = ({ name }) => name.replace(/^__(@\w+)@\d+$/, '$1');
  const isInternal = (symbol) =>
    symbol.declarations.some(mayBeInternal) &&
    checker.getJsDocTagsOfSymbol(symbol).some(({ name }) => name === 'internal');
  const typesOf = (symbols) => (symbols.length === 0 ? [] : checker.getTypeOfSymbol(symbols));

  function describe(path, type, parents = []) {
    const name = names.get(type.getAliasSymbol()?.id) ?? names.get(type.getSymbol()?.id);
    // Skip the names of unions, since whether one keeps its name depends on how it was declared.
    if (name !== undefined && !type.isUnionType()) facts.add(`${path}: ${name}`);
    else if (!parents.includes(type.id)) spellOut(path, type, [...parents, type.id]);
  }

  function spellOut(path, type, parents) {
    const symbol = type.getSymbol();
    if (type.isUnionType() && !(type.flags & TypeFlags.Boolean)) {
      for (const each of type.getTypes()) describe(path, each, parents);
    } else if (type.isStringLiteralType() && path.startsWith('torture:ANOMALIES.')) {
      // These literals are descriptions for people, which may be reworded.
      facts.add(`${path}: string`);
    } else if (type.isTypeParameter()) {
      facts.add(`${path}: generic`);
    } else if (type.isTypeReference() && !(symbol && isOurs(symbol))) {
      // Arrays, tuples, promises and other types of the platform.
      facts.add(`${path}: ${symbol?.name.replace('Readonly', '') ?? 'tuple'}`);
      if (['Buffer', 'Uint8Array'].includes(symbol?.name)) return;
      for (const [i, each] of checker.getTypeArguments(type).entries()) describe(`${path}<${i || ''}>`, each, parents);
    } else if (
      type.isIntersectionType() ||
      (type.isObjectType() && (!symbol || symbol.name.startsWith('__') || isOurs(symbol)))
    ) {
      // A type that extends one from the release may replace it.
      for (const part of ancestorsOf(type)) {
        if (parents.length > 0 && names.has(part.getSymbol()?.id)) describe(path, part);
      }
      members(path, type, parents);
    } else {
      facts.add(`${path}: ${symbol?.name ?? checker.typeToString(type)}`);
    }
  }

  /** A program can implement an object type, so a new required member, even an internal one, changes a "requires" fact. */
  function requiredMembers(path, type) {
    if (type.getSymbol()?.flags & SymbolFlags.Class || path.startsWith('http:')) return;
    if (NOT_IMPLEMENTED.has(path)) return void facts.add(`${path}{} requires {}`);
    const required = checker
      .getPropertiesOfType(type)
      .filter((each) => !(each.flags & SymbolFlags.Optional) && (each.declarations.length === 0 || isOurs(each)));
    // The alternatives of a union share a path, and are told apart by their `type`.
    const tag = required.filter(({ name }) => name === 'type').map((each) => checker.getTypeOfSymbol(each))[0];
    const label = tag?.isStringLiteralType() ? checker.typeToString(tag) : '';
    facts.add(`${path}{${label}} requires {${required.map(nameOf).sort()}}`);
  }

  function members(path, type, parents) {
    requiredMembers(path, type);
    const visible = checker.getPropertiesOfType(type).filter((member) => {
      const { name, declarations } = member;
      if (name === 'prototype' || name.includes('#') || INTERNAL.has(`${path}.${nameOf(member)}`)) return false;
      if (declarations.length === 0) return true;
      if (!isOurs(member) || (isInternal(member) && !withInternals)) return false;
      if (/^[\w:]+$/.test(path)) facts.add(`${path} has ${nameOf(member)}`);
      return true;
    });
    for (const [i, each] of typesOf(visible).entries()) describe(`${path}.${nameOf(visible[i])}`, each, parents);
    for (const { valueType } of checker.getIndexInfosOfType(type)) describe(`${path}[]`, valueType, parents);
    for (const each of checker.getSignaturesOfType(type, SignatureKind.Call)) signature(path, each, parents);
    for (const each of checker.getSignaturesOfType(type, SignatureKind.Construct)) {
      if (!INTERNAL.has(`new ${path}`)) signature(`new ${path}`, each, parents);
    }
  }

  /** An optional parameter has `undefined` among its types; a new required parameter or option changes a "requires" fact. */
  function signature(path, call, parents) {
    const types = typesOf(call.getParameters());
    const isOptional = (type) => type.isUnionType() && checker.isTypeAssignableTo(checker.getUndefinedType(), type);
    facts.add(`${path} requires {${types.flatMap((type, i) => (isOptional(type) ? [] : [i + 1]))}}`);
    for (const [i, type] of types.entries()) {
      if (INTERNAL.has(`${path}(${i + 1})`)) continue;
      describe(`${path}(${i + 1})`, type, parents);
      const given = type.isUnionType() ? checker.getNonNullableType(type) : type;
      if (!/(Options|Input|ProducerRecord)$/.test(given.getSymbol()?.name ?? '')) continue;
      const required = checker.getPropertiesOfType(given).filter(({ flags }) => !(flags & SymbolFlags.Optional));
      facts.add(`${path}(${i + 1}) requires {${required.map(({ name }) => name).sort()}}`);
    }
    describe(`${path}()`, checker.getReturnTypeOfSignature(call), parents);
  }

  for (const { name, symbol } of exported) {
    facts.add(name);
    if (names.get(symbol.id) !== name) {
      facts.add(`${name}: ${names.get(symbol.id)}`);
      continue;
    }
    if (symbol.flags & SymbolFlags.Type) spellOut(name, checker.getDeclaredTypeOfSymbol(symbol), []);
    if (symbol.flags & SymbolFlags.Value) spellOut(name, checker.getTypeOfSymbol(symbol), []);
  }
  return [...facts];
}
