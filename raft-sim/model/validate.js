#!/usr/bin/env node
// Checks that each step of an ITF trace is a step of raft.qnt, and names the first that is not.
//
// The trace names its steps, so nothing is searched: Quint's evaluator computes `rules`, `after` and
// `invariants` of the model for one step after the other. This file knows no rule of Raft. Quint's
// command line would need each trace as source text, which takes far longer to parse than to run.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
// These modules are not a stable interface, so package.json pins the version of Quint.
import { newIdGenerator } from '@informalsystems/quint/dist/src/idGenerator.js';
import { ofItf } from '@informalsystems/quint/dist/src/itf.js';
import { parse } from '@informalsystems/quint/dist/src/parsing/quintParserFrontend.js';
import { fileSourceResolver } from '@informalsystems/quint/dist/src/parsing/sourceResolver.js';
import { Builder, buildDef } from '@informalsystems/quint/dist/src/runtime/impl/builder.js';
import { Context } from '@informalsystems/quint/dist/src/runtime/impl/Context.js';
import { rv } from '@informalsystems/quint/dist/src/runtime/impl/runtimeValue.js';
import { noExecutionListener } from '@informalsystems/quint/dist/src/runtime/trace.js';

const USAGE = 'usage: node validate.js [--without RULE,...] TRACE.itf.json...';
const [CONFORMS, REJECTED, BAD_INPUT] = [0, 1, 2];
const MODEL = join(import.meta.dirname, 'raft.qnt');
const source = readFileSync(MODEL, 'utf8');

// Returns a function that evaluates the model's definition `name` for the given arguments.
function loadModel() {
  const path = fileSourceResolver(new Map()).lookupPath(import.meta.dirname, 'raft.qnt');
  const { modules, table, errors } = parse(newIdGenerator(), MODEL, path, source);
  if (errors.length) throw new Error(`${MODEL}: ${errors[0].message}`);

  const builder = new Builder(table, false);
  const context = new Context(noExecutionListener, undefined, builder.varStorage);
  const definitions = new Map(modules[0].declarations.map((definition) => [definition.name, definition]));
  const unwrap = (result) => {
    if (result.isLeft()) throw new Error(result.value.message);
    return result.value;
  };
  return (name, ...args) => {
    const value = unwrap(buildDef(builder, definitions.get(name))(context));
    return args.length ? unwrap(value.toArrow()(context, args)) : value;
  };
}

// Formats an ITF value in Quint's syntax.
function show(value) {
  if (typeof value !== 'object') return String(value);
  if (Array.isArray(value)) return `[${value.map(show).join(', ')}]`;
  if ('#bigint' in value) return value['#bigint'];
  if ('#set' in value) return `Set(${value['#set'].map(show).join(', ')})`;
  if ('tag' in value) return '#tup' in value.value ? value.tag : `${value.tag}(${show(value.value)})`;
  return `{ ${Object.entries(value).map(([name, field]) => `${name}: ${show(field)}`).join(', ')} }`;
}

const linesOf = (rule) => source.split('\n').flatMap((line, at) => (line.includes(`("${rule}",`) ? [at + 1] : []));

// Returns the exit code for `trace`, and a sentence about it.
function validate(evaluate, trace, off) {
  // Quint prefixes a variable with the module that declares it.
  const variable = trace.vars?.find((name) => name.split('::').at(-1) === 'steps');
  if (!variable || !trace.states?.length) {
    throw new Error('expected ITF states with the variable `steps`, as `raft-sim export --to itf` writes them');
  }
  const firstBroken = (rules) => evaluate('broken', rules, off).toList().first()?.toStr();

  let state = evaluate('EMPTY');
  let count = 0;
  for (const [index, { '#meta': meta, [variable]: steps }] of trace.states.entries()) {
    const place = meta?.event === undefined ? `state ${index}` : `event ${meta.event}`;
    for (const step of steps) {
      const value = rv.fromQuintEx(ofItf({ states: [step] })[0]);
      let rule;
      try {
        rule = firstBroken(evaluate('rules', state, value));
        if (!rule) state = evaluate('after', state, value);
      } catch (error) {
        throw new Error(`${place}: cannot evaluate ${show(step)}: ${error.message.slice(0, 200)}`);
      }
      // Messages change nothing that the invariants mention, and they are most of a trace.
      if (!['Send', 'Receive', 'Sync', 'Apply'].includes(step.tag)) rule ??= firstBroken(evaluate('invariants', state));
      if (rule) return [REJECTED, `${place}: ${show(step)} breaks ${rule} (raft.qnt:${linesOf(rule).join(',')})`];
      count++;
    }
  }
  const end = trace['#meta']?.truncated;
  return [CONFORMS, `all ${count} steps conform${end ? `, but the trace ends early: ${end}` : ''}`];
}

function main() {
  const { values, positionals } = parseArgs({ options: { without: { type: 'string' } }, allowPositionals: true });
  if (!positionals.length) throw new Error('no trace was given');
  const without = values.without?.split(',') ?? [];
  const unknown = without.find((rule) => !linesOf(rule).length);
  if (unknown !== undefined) throw new Error(`raft.qnt has no rule "${unknown}"`);

  const evaluate = loadModel();
  const off = rv.mkSet(without.map(rv.mkStr));
  let worst = CONFORMS;
  for (const file of positionals) {
    try {
      const [code, text] = validate(evaluate, JSON.parse(readFileSync(file, 'utf8')), off);
      console.log(`${file}: ${text}`);
      worst = Math.max(worst, code);
    } catch (error) {
      console.error(`${file}: ${error.message}`);
      worst = BAD_INPUT;
    }
  }
  return worst;
}

try {
  process.exitCode = main();
} catch (error) {
  console.error(`${error.message}\n${USAGE}`);
  process.exitCode = BAD_INPUT;
}
