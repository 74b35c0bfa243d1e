// Translates the pure definitions of a Quint module to JavaScript, and reads values from ITF.
//
// Quint's own interpreter checks about a thousand steps in a second, and a run has tens of thousands.
// This file knows nothing about Raft. Integers are bigints, lists and tuples are arrays, and records
// and variants are objects.
import { readFileSync } from 'node:fs';
import { basename, dirname } from 'node:path';
// These modules are not a stable interface, so package.json pins the version of Quint.
import { newIdGenerator } from '@informalsystems/quint/dist/src/idGenerator.js';
import { parse } from '@informalsystems/quint/dist/src/parsing/quintParserFrontend.js';
import { fileSourceResolver } from '@informalsystems/quint/dist/src/parsing/sourceResolver.js';
import { Map as Table } from 'immutable';

// A set is a table from the `show` of each member to the member.
const setOf = (members) => ({ '#set': new Map(members.map((member) => [show(member), member])) });
const members = (set) => [...set['#set'].values()];
const has = (set, value) => set['#set'].has(show(value));

// A map is a table from the `show` of each key to the key and its value. `put` must not copy it.
const mapOf = (pairs) => ({ '#map': Table(pairs.map((pair) => [show(pair[0]), pair])) });
const pairs = (map) => [...map['#map'].values()];
const put = (map, key, value) => ({ '#map': map['#map'].set(show(key), [key, value]) });
const get = (map, key) => (map['#map'].get(show(key)) ?? fail(`the map has no key ${show(key)}`))[1];

// Formats a value in Quint's syntax. Two values of one type are equal if their texts are.
export function show(value) {
  if (typeof value !== 'object') return typeof value === 'string' ? JSON.stringify(value) : String(value);
  if (Array.isArray(value)) return `[${value.map(show).join(', ')}]`;
  if ('#set' in value) return `Set(${[...value['#set'].keys()].sort().join(', ')})`;
  if ('#map' in value) return `Map(${pairs(value).map((pair) => pair.map(show).join(' -> ')).sort().join(', ')})`;
  if ('#tag' in value) return value.value.length === 0 ? value['#tag'] : `${value['#tag']}(${show(value.value)})`;
  return `{ ${Object.keys(value).sort().map((name) => `${name}: ${show(value[name])}`).join(', ')} }`;
}

export function same(a, b) {
  if (a === b || typeof a !== 'object') return a === b;
  if (Array.isArray(a)) return a.length === b.length && a.every((item, at) => same(item, b[at]));
  if ('#tag' in a) return a['#tag'] === b['#tag'] && same(a.value, b.value);
  return show(a) === show(b);
}

export function fromItf(value) {
  if (value === null) fail('a value is null, which ITF does not allow');
  if (typeof value !== 'object') return typeof value === 'number' ? BigInt(value) : value;
  if (Array.isArray(value)) return value.map(fromItf);
  if ('#bigint' in value) return BigInt(value['#bigint']);
  if ('#tup' in value) return fromItf(value['#tup']);
  if ('#set' in value) return setOf(fromItf(value['#set']));
  if ('#map' in value) return mapOf(fromItf(value['#map']));
  if ('tag' in value) return { '#tag': value.tag, value: fromItf(value.value) };
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, fromItf(field)]));
}

function fail(why) {
  throw new Error(why);
}

// The built-in operators that evaluate all of their arguments.
const FUNCTIONS = {
  eq: same,
  neq: (a, b) => !same(a, b),
  not: (a) => !a,
  length: (list) => BigInt(list.length),
  nth: (list, at) => list[Number(at)] ?? fail(`the list has no position ${at}`),
  item: (tuple, place) => tuple[Number(place) - 1],
  slice: (list, from, to) => (0n <= from && from <= to && to <= list.length
    ? list.slice(Number(from), Number(to)) : fail(`the list has no positions ${from} to ${to}`)),
  append: (list, item) => [...list, item],
  concat: (a, b) => a.concat(b),
  select: (list, test) => list.filter(test),
  foldl: (list, start, combine) => list.reduce(combine, start),
  Set: (...all) => setOf(all),
  size: (set) => BigInt(set['#set'].size),
  contains: has,
  union: (a, b) => setOf([...members(a), ...members(b)]),
  intersect: (a, b) => setOf(members(a).filter((member) => has(b, member))),
  exclude: (a, b) => setOf(members(a).filter((member) => !has(b, member))),
  filter: (set, test) => setOf(members(set).filter(test)),
  map: (set, change) => setOf(members(set).map(change)),
  exists: (set, test) => members(set).some(test),
  forall: (set, test) => members(set).every(test),
  fold: (set, start, combine) => members(set).reduce(combine, start),
  tuples: (...sets) => setOf(sets.reduce(
    (tuples, set) => tuples.flatMap((tuple) => members(set).map((member) => [...tuple, member])), [[]])),
  Map: (...all) => mapOf(all),
  mapBy: (set, valueOf) => mapOf(members(set).map((key) => [key, valueOf(key)])),
  keys: (map) => setOf(pairs(map).map(([key]) => key)),
  get,
  put,
  setBy: (map, key, change) => put(map, key, change(get(map, key))),
};

const INFIX = { and: '&&', or: '||', iadd: '+', isub: '-', imul: '*', ilt: '<', ilte: '<=', igt: '>', igte: '>=' };

// The built-in operators that become syntax. They get the code of their arguments.
const SYNTAX = {
  ite: (condition, then, otherwise) => `(${condition} ? ${then} : ${otherwise})`,
  List: (...items) => `[${items}]`,
  Tup: (...items) => `[${items}]`,
  Rec: (...parts) => `({ ${twos(parts).map(([name, value]) => `${name}: ${value}`)} })`,
  field: (record, name) => `(${record}[${name}] ?? fail('a record has no field ' + ${name}))`,
  with: (record, name, value) => `({ ...${record}, ${name}: ${value} })`,
  variant: (tag, value) => `({ '#tag': ${tag}, value: ${value} })`,
  matchVariant: (variant, ...arms) => `(({ '#tag': tag, value }) => ${
    twos(arms).map(([tag, arm]) => `${tag === '"_"' || `tag === ${tag}`} ? ${arm}(value) : `).join('')
  } fail('the model has no variant ' + tag))(${variant})`,
};
const twos = (list) => list.flatMap((item, at) => (at % 2 ? [] : [[item, list[at + 1]]]));

// Returns the definitions of the first module in `file` by name, as functions.
export function compile(file) {
  const path = fileSourceResolver(new Map()).lookupPath(dirname(file), basename(file));
  const { modules, table, errors } = parse(newIdGenerator(), file, path, readFileSync(file, 'utf8'));
  if (errors.length) fail(`${file}: ${errors[0].message}`);

  // As in Quint, a definition without parameters is evaluated when it is first used.
  const define = ({ id, expr }) => (expr.kind === 'lambda'
    ? `const v${id} = ${code(expr)};` : `let c${id}; const v${id} = () => c${id} ??= ${code(expr)};`);

  function code(expr) {
    const named = table.get(expr.id);
    switch (expr.kind) {
      case 'int': return `${expr.value}n`;
      case 'bool': case 'str': return JSON.stringify(expr.value);
      case 'name': return named.kind === 'def' && named.expr.kind !== 'lambda' ? `v${named.id}()` : `v${named.id}`;
      case 'lambda': return `((${expr.params.map(({ id }) => `v${id}`)}) => ${code(expr.expr)})`;
      case 'let': return `(() => { ${define(expr.opdef)} return ${code(expr.expr)}; })()`;
    }

    const { opcode } = expr, args = expr.args.map(code);
    if (named) return `v${named.id}(${args})`;
    if (opcode in INFIX) return `(${args.join(` ${INFIX[opcode]} `)})`;
    if (opcode in SYNTAX) return SYNTAX[opcode](...args);
    if (opcode in FUNCTIONS) return `f.${opcode}(${args})`;
    return fail(`${file} uses the operator \`${opcode}\`; add it to compile.js`);
  }

  const definitions = modules[0].declarations.filter(({ kind }) => kind === 'def');
  const exported = definitions.map(({ name, id }) => `${name}: v${id}`);
  return new Function('f', 'fail', `${definitions.map(define).join('\n')}\nreturn { ${exported} };`)(FUNCTIONS, fail);
}
