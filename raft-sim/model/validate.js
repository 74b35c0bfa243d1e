#!/usr/bin/env node
// Checks that each step of an ITF trace is a step of raft.qnt, and names the first that is not.
//
// The trace names its steps, so nothing is searched: this program evaluates `rules`, `after` and
// `invariants` of the model for one step after the other. It knows no rule of Raft.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { compile, fromItf, same, show } from './compile.js';

const USAGE = 'usage: node validate.js [--without RULE,...] TRACE.itf.json...';
const [CONFORMS, REJECTED, BAD_INPUT] = [0, 1, 2];
const MODEL = join(import.meta.dirname, 'raft.qnt');
const source = readFileSync(MODEL, 'utf8');
const model = compile(MODEL);

// Each place where the model states a rule or an invariant.
export const RULES = source.split('\n').flatMap((text, at) =>
  [...text.matchAll(/\("([^"]+)",/g)].map(([, name]) => ({ name, line: at + 1 })));
const linesOf = (rule) => RULES.filter(({ name }) => name === rule).map(({ line }) => line);

// Returns the result of `work`, and puts the text of `context()` before the message of its error.
function within(context, work) {
  try {
    return work();
  } catch (error) {
    throw new Error(`${context()}: ${error.message}`);
  }
}

// Returns the exit code for `trace`, and a sentence about it. The rules in `without` are switched off.
export function validate(trace, without) {
  // Quint prefixes a variable with the module that declares it.
  const variable = (wanted) => trace?.vars?.find((name) => name.split('::').at(-1) === wanted);
  const stepsName = variable('steps'), stateName = variable('state');
  if (!stepsName || !trace.states?.length || !trace.states.every((one) => Array.isArray(one?.[stepsName]))) {
    throw new Error('expected ITF states with the variable `steps`, as `raft-sim export --to itf` writes them');
  }
  const off = fromItf({ '#set': without });
  const firstBroken = (rules) => model.broken(rules, off)[0];

  let state = model.EMPTY();
  let count = 0;
  for (const [index, { '#meta': meta, [stepsName]: steps, [stateName]: expected }] of trace.states.entries()) {
    const place = meta?.event === undefined ? `state ${index}` : `event ${meta.event}`;
    for (const json of steps) {
      const step = within(() => `${place}: cannot read ${JSON.stringify(json)}`, () => fromItf(json));
      let rule;
      within(() => `${place}: cannot evaluate ${show(step)}`, () => {
        rule = firstBroken(model.rules(state, step));
        if (!rule) state = model.after(state, step);
      });
      // Messages change nothing that the invariants mention, and they are most of a trace.
      if (!['Send', 'Receive', 'Sync', 'Apply'].includes(step['#tag'])) rule ??= firstBroken(model.invariants(state));
      if (rule) return [REJECTED, `${place}: ${show(step)} breaks ${rule} (raft.qnt:${linesOf(rule).join(',')})`];
      count++;
    }
    // A trace from Quint also has the states, which tests compile.js against Quint's interpreter.
    if (expected && !within(() => place, () => same(state, fromItf(expected)))) {
      return [REJECTED, `${place}: the steps lead to another state`];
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

  let worst = CONFORMS;
  for (const file of positionals) {
    try {
      // The decoder drops a byte-order mark.
      const [code, text] = validate(JSON.parse(new TextDecoder().decode(readFileSync(file))), without);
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
  if (import.meta.main) process.exitCode = main();
} catch (error) {
  console.error(`${error.message}\n${USAGE}`);
  process.exitCode = BAD_INPUT;
}
