// The tests that .ci/extra/view appends to a page. A failure throws, which logs to the console.
const all = (selector) => [...document.querySelectorAll(selector)];
const press = (key) => dispatchEvent(new KeyboardEvent('keydown', { key }));

function expect(holds, what) {
  if (!holds) throw new Error(`expected that ${what}`);
}

async function test(page) {
  await page();
  document.documentElement.dataset.result = 'passed';
}

function timeline() {
  const isOnScreen = (at) => x(at) >= LEFT && x(at) <= canvas.clientWidth;
  const isSelected = (sentence) => byId('when').textContent.startsWith(`number ${run.first + sentence.event} `)
    && all('nav [aria-current=true]').every((button) => button === sentence.button) && view.sentence === sentence;
  const drawn = () => (draw(), Number(document.body.dataset.drawn));
  expect(sentences.length > 1, 'the run has an explanation');
  expect(sentences.slice(-OPENING).every(({ event }) => isOnScreen(event)), 'the page opens on the explained events');

  byId('whole').click();
  const heartbeats = events.filter((event, at) => event[4] === HEARTBEAT && !explained.has(at)).length;
  expect(heartbeats > 0 || run.broken, 'only a shrunk run has no heartbeats');
  expect(drawn() === events.length - heartbeats, 'heartbeats are hidden');
  press('h');
  expect(drawn() === events.length, 'every event is drawn with heartbeats');
  press('h');

  for (let times = 0; times < 6; times++) press('+');
  for (const sentence of sentences.slice(0, 100)) {
    sentence.button.click();
    expect(isSelected(sentence) && isOnScreen(sentence.event), `a click selects sentence ${sentence.number}`);
  }
  sentences[0].button.click();
  press('ArrowDown');
  expect(isSelected(sentences[1]), 'the down key selects the next sentence');
  press('ArrowRight');
  expect(view.cursor > sentences[1].event && isShown(view.cursor), 'the right key selects the next visible event');

  byId('whole').click();
  draw();
  const { left, y, sentence } = badges.at(-1), box = canvas.getBoundingClientRect();
  canvas.dispatchEvent(new MouseEvent('click', { clientX: box.left + left, clientY: box.top + y }));
  expect(isSelected(sentence), 'a click on a number in the diagram selects its sentence');

  press('End');
  expect(all('#nodes tr').length === run.nodes.length + 1, 'every node has a row');
  expect(all('#nodes th').some((head) => /^\d/.test(head.textContent)), 'the logs have indexes');
  for (const { log } of run.changes) {
    const terms = log.map(([term]) => term).filter(Boolean);
    const differs = (term, at) => term === terms[at - 1] || colourOf(term) !== colourOf(terms[at - 1]);
    expect(terms.every(differs), 'neighbouring terms have different colours');
  }
  for (let times = 0; times < 3; times++) {
    press('t');
    expect(drawn() > 0 && places.every((place, at) => place >= (places[at - 1] ?? 0)), 'every spacing keeps the order');
  }
}

function figure8() {
  const logs = (stage) => [...stage.querySelectorAll('tr')].slice(1).map((row) =>
    [...row.querySelectorAll('i')].map((box) => box.textContent).join('') + row.className.slice(0, 1)).join(' ');
  // Each word is the terms in one log, followed by `l` for the leader or `d` for a node that is down.
  const paper = ['12l 12 1 1 1', '12d 12 1 1 13l', '124l 124 12 1 13d', '124d 135 135 135 135l'];
  const parts = all('#stages button').slice(-4);
  parts.forEach((stage, at) => expect(logs(stage) === paper[at], `${logs(stage)} is ${paper[at]}`));
  parts[1].click();
  expect(logs(byId('nodes')) === paper[1], 'a click on a part of the script selects its last event');
}

function checker() {
  const [stuck] = all('.stuck code');
  expect(stuck.textContent === 'read 2', 'the offending operation is labelled with what it did');
  expect(stuck.getBoundingClientRect().bottom < innerHeight, 'the page opens on the offending operation');
  expect(document.documentElement.scrollWidth <= innerWidth, 'the page fits the window');
  expect(!all('.near').some((row) => row.checkVisibility()), 'the neighbours are hidden');
  all('summary')[0].click();
  expect(all('.near').some((row) => row.checkVisibility()), 'a click shows the neighbours');
}

// The page was opened with the address `#event=40&hide=3`.
async function address() {
  const rows = () => all('#nodes td.name').map((cell) => cell.textContent).join(' ');
  expect(byId('when').textContent.startsWith('number 40 '), 'the address selects its event');
  expect(rows() === 'n1 n2 n4 n5' && !lanes.has(3), 'the address hides a node');
  all('#shown input')[2].click();
  expect(rows() === 'n1 n2 n3 n4 n5' && lanes.has(3), 'a click shows the node again');

  // At the end of the last part, n5 has replicated its three entries to n2.
  press('End');
  const gauges = all('#nodes td.gauges').map((cell) => cell.textContent);
  expect(/^n5 has match 3, next 4 · timer (in \d+ ms|due)$/.test(gauges[1]), `${gauges[1]} describes n2`);
  expect(gauges[4] === '', 'a leader has no election timer');

  all('#shown input')[1].click();
  await new Promise((resolve) => setTimeout(resolve, 200));
  const [, selected] = byId('when').textContent.split(' ');
  expect(selected !== '40' && location.hash === `#event=${selected}&hide=2`, 'the address follows the page');

  for (const box of all('#shown input:checked')) box.click();
  draw();
  expect(rows() === '', 'all nodes can be hidden');
}
