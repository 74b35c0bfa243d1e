// Checks the ITF trace of rejected.qnt: Quint and the validator must both find what each row expects,
// and reach the same state.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { RULES, validate } from './validate.js';

const { rows } = JSON.parse(readFileSync(process.argv[2], 'utf8')).states[0];

for (const { expected, steps, outcome: { state, found } } of rows) {
  assert.deepEqual(found, expected);

  const trace = { vars: ['steps', 'state'], states: [{ steps, state }] };
  const verdict = (without) => validate(trace, without)[1];
  for (const [at, rule] of expected.entries()) {
    assert.match(verdict(expected.slice(0, at)), new RegExp(` breaks ${rule} `));
  }
  assert.equal(verdict(expected), `all ${steps.length} steps conform`);
}

const names = new Set(RULES.map(({ name }) => name));
const missing = names.difference(new Set(rows.flatMap(({ expected }) => expected)));
assert.deepEqual([...missing], [], `rejected.qnt needs a row for ${[...missing].join(', ')}`);
console.log(`rejected.qnt: each of the ${names.size} rules and invariants rejects a run`);
