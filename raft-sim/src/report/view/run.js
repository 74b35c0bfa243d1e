// The data of the run, and the questions that the other scripts ask about it.
//
// An event is [time, node, text, index of the event that sent the message or -1, kind, log indexes
// in the message]. A change is the state of one node from an event onwards, and its log is a list of
// [term, number of entries].
'use strict';
const run = JSON.parse(document.getElementById('run').textContent);
const events = run.events;
const [OTHER, ENTRIES, ELECTION, HEARTBEAT] = [0, 1, 2, 3];

const changes = new Map(run.nodes.map((node) => [node, []]));
for (const change of run.changes) {
  const list = changes.get(change.n);
  change.log ??= list.at(-1).log;
  list?.push(change);
}

// The comments of a script become headings, so they are not repeated as sentences.
run.sentences = run.sentences.filter(({ text }) => !run.captions.some((caption) => caption.text === text));
// The sentences that describe events. Each selects its last event.
const sentences = run.sentences.filter((sentence) => sentence.events.length);
sentences.forEach((sentence, at) => Object.assign(sentence, { number: at + 1, event: sentence.events.at(-1) }));
const explained = new Set(sentences.flatMap((sentence) => sentence.events));

// Returns the first index below `length` for which `isPast` holds, or `length`.
function bisect(length, isPast) {
  let low = 0, high = length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isPast(middle)) high = middle; else low = middle + 1;
  }
  return low;
}

// Returns the state of `node` after the event `at`, or undefined if the node has not started.
function stateAt(node, at) {
  const list = changes.get(node);
  return list[bisect(list.length, (k) => list[k].at > at) - 1];
}

// Returns the value with this name after the event `at`, or null if it has none.
function gauge(name, at) {
  const list = run.gauges[name] ?? [];
  return list[bisect(list.length, (k) => list[k][0] > at) - 1]?.[1] ?? null;
}

// The nodes that the user has hidden.
const hidden = new Set();
const shownNodes = () => run.nodes.filter((node) => !hidden.has(node));
const numberOf = (at) => run.numbers?.[at] ?? run.first + at;

// Formats a time in nanoseconds precisely enough to show a difference of `step`.
function clock(ns, step = 1e6) {
  const [unit, name] = ns < 1e9 ? [1e6, 'ms'] : [1e9, 's'];
  const digits = Math.min(6, Math.max(0, Math.ceil(Math.log10(unit / step))));
  return `${(ns / unit).toFixed(digits)} ${name}`;
}

// Pairs of a fill and a text colour. Most fills are from the palette of Okabe and Ito, which
// colour-blind readers can tell apart.
const PALETTE = [['#0072b2', '#fff'], ['#e69f00', '#000'], ['#009e73', '#fff'], ['#cc79a7', '#000'],
  ['#854c0a', '#fff'], ['#56b4e9', '#000'], ['#e3d52f', '#000'], ['#6a51c7', '#fff']];
const LEADERLESS = ['#8b949e', '#000'];

// Gives each term that had a leader the colour that has been unused for longest, except for the
// colours of the terms just before it in any log. Failed elections use up no colours.
function chooseColours() {
  const earlier = new Map();
  const note = (term) => earlier.get(term) ?? earlier.set(term, new Set()).get(term);
  for (const { role, term } of run.changes) if (role === 'Leader') note(term);
  for (const log of new Set(run.changes.map((change) => change.log))) {
    log.forEach(([term], at) => {
      if (term) for (const [other] of log.slice(Math.max(0, at - 3), at + 1)) note(term).add(other);
    });
  }
  const chosen = new Map();
  const queue = [...PALETTE];
  for (const term of [...earlier.keys()].sort((one, other) => one - other)) {
    const taken = [...earlier.get(term)].map((other) => chosen.get(other));
    const [colour] = queue.splice(Math.max(0, queue.findIndex((free) => !taken.includes(free))), 1);
    queue.push(colour);
    chosen.set(term, colour);
  }
  return chosen;
}
const termColours = chooseColours();
const colourOf = (term) => termColours.get(term) ?? LEADERLESS;

// Appends an element to `parent`. Text from the run enters the page only as `textContent`.
function add(parent, tag, text = '', className = '') {
  const element = parent.appendChild(document.createElement(tag));
  element.textContent = text;
  if (className) element.className = className;
  return element;
}
