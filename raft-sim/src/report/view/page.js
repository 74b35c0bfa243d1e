
// Builds the lists of the page, and connects the mouse and the keyboard to the selection.
const byId = (id) => document.getElementById(id);
const lastEvent = Math.max(0, events.length - 1);
const stages = stagesUntil(run.failed >= 0 ? run.failed : lastEvent);
// The maximum number of sentences whose events the diagram shows when the page opens.
const OPENING = 40;
let isDrawPending = false;

function redraw() {
  if (isDrawPending) return;
  isDrawPending = true;
  requestAnimationFrame(() => {
    isDrawPending = false;
    draw();
  });
}

function showRange(from, span) {
  view.span = Math.min(1, Math.max(1e-9, span));
  view.from = Math.min(1 - view.span, Math.max(0, from));
  redraw();
}

function zoom(factor, place = places[view.cursor]) {
  const span = Math.min(1, view.span / factor);
  showRange(place - (place - view.from) / view.span * span, span);
}

// Selects the event `at`, and the given sentence or else one that describes the event.
function select(at, sentence = sentences.findLast((one) => one.events.includes(at))) {
  if (!events[at]) return;
  Object.assign(view, { cursor: at, sentence });
  const isVisible = places[at] >= view.from && places[at] <= view.from + view.span;
  showRange(isVisible ? view.from : places[at] - view.span / 2, view.span);
  for (const one of sentences) one.button.setAttribute('aria-current', one === sentence);
  for (const stage of stages) stage.button.setAttribute('aria-current', stage.event === at);
  sentence?.button.scrollIntoView({ block: 'nearest' });
  const [time, , text] = events[at];
  byId('when').textContent = `number ${numberOf(at)} at ${clock(time, 1e3)}`;
  byId('event').textContent = text;
  byId('nodes').replaceChildren();
  addLogs(byId('nodes'), at, false);
  writeAddress();
}

// The address names the selected event and the hidden nodes, as in `#event=120&hide=2,3`.
let addressTimer;
function writeAddress() {
  const address = `#event=${numberOf(view.cursor)}${hidden.size ? `&hide=${[...hidden].join(',')}` : ''}`;
  // Browsers limit how often a page may change its address, and a held key would exceed that.
  clearTimeout(addressTimer);
  addressTimer = setTimeout(() => history.replaceState(null, '', address), 100);
}

function followAddress() {
  const wanted = new URLSearchParams(location.hash.slice(1));
  const hide = wanted.get('hide')?.split(',') ?? [];
  for (const box of byId('shown').querySelectorAll('input')) box.checked = !hide.includes(box.value);
  applyNodes();
  if (wanted.has('event')) select(events.findIndex((_, at) => String(numberOf(at)) === wanted.get('event')));
}

function applyNodes() {
  hidden.clear();
  for (const box of byId('shown').querySelectorAll('input:not(:checked)')) hidden.add(Number(box.value));
  addStages();
  applyControls();
  select(view.cursor, view.sentence);
}

function addNodeSwitches() {
  for (const node of run.nodes) {
    const label = add(byId('shown'), 'label');
    Object.assign(add(label, 'input'), { type: 'checkbox', checked: true, value: node, onchange: applyNodes });
    label.append(`n${node} `);
  }
}

function selectSentence(sentence) {
  if (sentence) select(sentence.event, sentence);
}

function stepSentence(step) {
  const next = step > 0 ? sentences.find((one) => one.event > view.cursor) : sentences.findLast((one) => one.event < view.cursor);
  selectSentence(view.sentence ? sentences[view.sentence.number - 1 + step] : next);
  if (document.activeElement.closest('nav')) view.sentence?.button.focus();
}

function stepEvent(step, onSameNode, from = view.cursor) {
  const isSkipped = (at) => !isShown(at) || (onSameNode && events[at][1] !== events[view.cursor][1]);
  let at = from + step;
  while (events[at] && isSkipped(at)) at += step;
  select(at);
}

// Applies the controls above the diagram, and keeps the same events in view.
function applyControls() {
  const first = firstAt(view.from), last = firstAt(view.from + view.span), isWhole = view.span === 1;
  Object.assign(view, { spacing: byId('spacing').value, heartbeats: byId('heartbeats').checked });
  layOut();
  if (isWhole) redraw(); else showEvents(first, last);
}

function showEvents(first, last) {
  const margin = (places[last] - places[first]) / 40 || 0.01;
  showRange(places[first] - margin, places[last] - places[first] + 2 * margin);
}

function addSentences() {
  const list = byId('sentences'), captions = [...run.captions];
  for (const sentence of run.sentences) {
    while (captions[0]?.at <= sentence.event) add(list, 'h3', captions.shift().text);
    if (!sentence.number) {
      add(list, 'p', sentence.text);
      continue;
    }
    sentence.button = add(list, 'button', '', sentence.faulty ? 'faulty' : '');
    add(sentence.button, 'b', sentence.number, 'badge');
    add(sentence.button, 'span', sentence.text);
    if (!run.scripted) add(sentence.button, 'small', clock(sentence.at, 1e3));
    sentence.button.onclick = () => selectSentence(sentence);
  }
  for (const caption of captions) add(list, 'h3', caption.text);
}

function addStages() {
  byId('stages').replaceChildren();
  byId('history').hidden = !stages.length;
  byId('history').firstChild.textContent = `The logs at the end of ${run.captions.length ? 'each part of the script' : 'the last terms with a leader'}`;
  for (const stage of stages) {
    stage.button = add(byId('stages'), 'button');
    addLogs(stage.button, stage.event, true);
    add(stage.button, 'span', stage.text).title = stage.text;
    stage.button.onclick = () => select(stage.event);
  }
}

addEventListener('keydown', (key) => {
  if (key.ctrlKey || key.metaKey || key.altKey || key.target === byId('spacing')) return;
  const action = {
    arrowup: () => stepSentence(-1),
    arrowdown: () => stepSentence(1),
    arrowleft: () => stepEvent(-1, key.shiftKey),
    arrowright: () => stepEvent(1, key.shiftKey),
    home: () => stepEvent(1, false, -1),
    end: () => stepEvent(-1, false, events.length),
    '+': () => zoom(1.5),
    '=': () => zoom(1.5),
    '-': () => zoom(1 / 1.5),
    h: () => byId('heartbeats').click(),
    t: () => {
      const spacing = byId('spacing');
      spacing.selectedIndex = (spacing.selectedIndex + 1) % spacing.length;
      applyControls();
    },
  }[key.key.toLowerCase()];
  if (!action) return;
  key.preventDefault();
  action();
});

canvas.addEventListener('wheel', (wheel) => {
  if (wheel.ctrlKey || wheel.metaKey) {
    zoom(wheel.deltaY < 0 ? 1.2 : 1 / 1.2, placeOf(wheel.offsetX));
  } else if (wheel.shiftKey || Math.abs(wheel.deltaX) > Math.abs(wheel.deltaY)) {
    showRange(placeOf(LEFT + (wheel.deltaX || wheel.deltaY)), view.span);
  } else {
    return;
  }
  wheel.preventDefault();
}, { passive: false });

// The distance that the pointer has moved while pressed, which tells a drag from a click.
let dragged = 0;
canvas.onpointerdown = () => { dragged = 0; };
canvas.onpointermove = ({ buttons, movementX }) => {
  if (buttons !== 1) return;
  dragged += Math.abs(movementX);
  showRange(placeOf(LEFT - movementX), view.span);
};
canvas.onclick = ({ offsetX, offsetY }) => {
  if (dragged > 4) return;
  const badge = badges.find(({ left, y }) => Math.hypot(left - offsetX, y - offsetY) <= BADGE + 1);
  if (badge) return selectSentence(badge.sentence);
  let best = view.cursor, least = Infinity;
  events.forEach(([, node], at) => {
    const distance = Math.hypot(x(at) - offsetX, (lanes.get(node) ?? TOP) - offsetY);
    if (distance < least && isShown(at)) [best, least] = [at, distance];
  });
  select(best);
};

byId('spacing').onchange = byId('heartbeats').onchange = applyControls;
byId('closer').onclick = () => zoom(1.5);
byId('further').onclick = () => zoom(1 / 1.5);
byId('whole').onclick = () => showRange(0, 1);
new ResizeObserver(redraw).observe(byId('timeline'));

function readColours() {
  const style = getComputedStyle(document.documentElement);
  for (const name of ['back', 'text', 'quiet', 'other', 'fault', 'client', 'outage']) {
    colours[name] = style.getPropertyValue(`--${name}`).trim();
  }
  redraw();
}
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', readColours);

// Opens on the first forbidden step, or else on the violation or the end of the explanation.
function openOnExplanation() {
  const faulty = sentences.find((sentence) => sentence.faulty);
  const start = Math.min(sentences.length - OPENING, faulty ? faulty.number - 5 : Infinity);
  const named = sentences.slice(Math.max(0, start)).flatMap((sentence) => sentence.events);
  // Without a wrong step, the outage in which the run ended or the longest one is the subject.
  const length = (band) => (band.to === events.length ? Infinity : band.times[1] - band.times[0]);
  const [outage] = [...run.outages].sort((one, other) => length(other) - length(one));
  const showsOutage = outage && !faulty && (!run.broken || outage.to === events.length);
  if (showsOutage) named.push(outage.from, Math.min(outage.to, lastEvent));

  if (named.length) {
    const first = named.reduce((least, at) => Math.min(least, events[at][3] >= 0 ? events[at][3] : at), lastEvent);
    showEvents(first, named.reduce((most, at) => Math.max(most, at), run.failed));
  }
  if (faulty) selectSentence(faulty);
  else select(run.failed >= 0 ? run.failed : sentences.at(-1)?.event ?? lastEvent);
  view.sentence?.button.scrollIntoView({ block: 'center' });
}

document.body.classList.toggle('scripted', run.scripted);
byId('setup').textContent = run.setup;
// The text is indented for a terminal, except for its headings.
for (const text of run.conclusion.split('\n')) {
  const [, label, rest] = /^(?: {2}(\S+:))?\s*(.*)/s.exec(text);
  const row = add(byId('conclusion'), 'span', '', /^\s/.test(text) ? 'part' : 'heading');
  if (label) add(row, 'b', label);
  add(row, 'span', `${rest}\n`);
}
byId('conclusion').classList.toggle('broken', run.broken);
// Every event of a script is there on purpose.
if (run.scripted) byId('spacing').value = 'even';
addSentences();
addStages();
addNodeSwitches();
readColours();
applyControls();
openOnExplanation();
if (location.hash) followAddress();
addEventListener('hashchange', followAddress);
draw();
