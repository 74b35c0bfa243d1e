
// Draws the logs of all nodes as rows of boxes, like the figures of the Raft paper.

// Returns the term of the entry at `index`, 0 if it is unknown, or undefined past the end.
function termAt(log, index) {
  let last = 0;
  return log.find(([, count]) => (last += count) >= index)?.[0];
}

// Returns the columns for `states` as ranges of log indexes. If there would be more than `most`,
// neighbouring indexes that look the same on every node share a column. Those columns are wider, so
// only the last few are kept.
function columnsOf(states, most) {
  const ends = new Set();
  for (const { log, commit, durable } of states) {
    let last = 0;
    for (const [, count] of log) ends.add(last += count);
    ends.add(Math.min(commit, last)).add(Math.min(durable, last));
  }
  ends.delete(0);
  const sorted = [...ends].sort((one, other) => one - other);
  if (sorted.at(-1) <= most) return Array.from({ length: sorted.at(-1) }, (_, at) => [at + 1, at + 1]);
  return sorted.map((last, at) => [(sorted[at - 1] ?? 0) + 1, last]).slice(-Math.max(4, most / 2));
}

function describe(state, isBrief) {
  if (!state) return 'not started';
  if (state.role === 'down') return '✕ down';
  const role = state.role.replace(/(?<=.)[A-Z]/g, '-$&').toLowerCase();
  if (isBrief) return state.role === 'Leader' ? '★ leader' : '';
  const vote = state.vote ? `, voted for n${state.vote}` : '';
  const saved = state.saved ? '' : ' (not persisted)';
  return `${state.role === 'Leader' ? '★ ' : ''}${role} in term ${state.term}${vote}${saved}`;
}

// Describes the timer of `node` after the event `at`, and the indexes that each leader has for it.
function describeGauges(node, at) {
  const parts = [];
  for (const leader of run.nodes.filter((other) => stateAt(other, at)?.role === 'Leader')) {
    const match = gauge(`match ${leader} ${node}`, at), next = gauge(`next ${leader} ${node}`, at);
    if (match !== null) parts.push(`n${leader} has match ${match}, next ${next}`);
  }
  const role = stateAt(node, at)?.role, timer = gauge(`timer ${node}`, at);
  if (role && role !== 'Leader' && role !== 'down' && timer !== null) {
    const left = timer - events[at][0];
    parts.push(left > 0 ? `timer in ${clock(left)}` : 'timer due');
  }
  return parts.join(' · ');
}

// Appends a table with the state of every shown node after the event `at`.
function addLogs(parent, at, isBrief) {
  const nodes = shownNodes();
  const states = nodes.map((node) => stateAt(node, at));
  const columns = columnsOf(states.filter(Boolean), isBrief ? 6 : 16);
  const table = add(parent, 'table');
  const head = table.insertRow();
  add(head, 'th', columns.length ? 'index' : '', 'name');
  for (const [first, last] of columns) add(head, 'th', first === last ? first : `${first}–${last}`);
  states.forEach((state, row) => {
    const line = table.insertRow();
    line.className = { Leader: 'leader', down: 'down' }[state?.role] ?? '';
    add(line, 'td', `n${nodes[row]}`, 'name');
    for (const [first, last] of columns) {
      const cell = add(line, 'td', '', line.cells.length === 1 ? 'first' : '');
      const term = state && termAt(state.log, last);
      if (term === undefined) continue;
      const box = add(cell, 'i', term || '?');
      const entries = first === last ? `entry ${first}` : `entries ${first} to ${last}`;
      box.title = `${entries} of ${term ? `term ${term}` : 'a term that the trace does not show'}`;
      box.classList.toggle('committed', last <= state.commit);
      box.classList.toggle('loose', last > state.durable);
      box.style.setProperty('--term', colourOf(term)[0]);
      box.style.setProperty('--ink', colourOf(term)[1]);
    }
    const length = state?.log.reduce((sum, [, count]) => sum + count, 0);
    const end = length && length < columns[0][0] ? ` (log ends at ${length})` : '';
    add(line, 'td', describe(state, isBrief) + end, 'state');
    if (!isBrief) add(line, 'td', describeGauges(nodes[row], at), 'state gauges');
  });
}

// Returns the moments whose logs are shown side by side: the end of each commented part of a
// script, or else the end of each of the last leaderships up to the event `until`.
function stagesUntil(until) {
  if (run.captions.length) {
    return run.captions.map(({ text }, at) => ({ text, event: (run.captions[at + 1]?.at ?? events.length) - 1 }));
  }
  const leaders = [];
  for (const { role, term, n, at } of run.changes) {
    if (role === 'Leader' && at <= until && term > (leaders.at(-1)?.term ?? 0)) leaders.push({ term, n, at });
  }
  const stage = ({ term, n, at }, k) => {
    const deposed = changes.get(n).find((change) => change.at > at && change.role !== 'Leader');
    const event = Math.min(until + 1, deposed?.at ?? Infinity, leaders[k + 1]?.at ?? Infinity) - 1;
    return { text: `n${n} leads term ${term}, at ${clock(events[event][0])}`, event };
  };
  return leaders.length > 1 ? leaders.map(stage).slice(-6) : [];
}
