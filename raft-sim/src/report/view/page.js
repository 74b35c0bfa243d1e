// A run as a space-time diagram: nodes are lines, messages are arrows, time goes to the right.
//
// `run` holds events [time, node, sentence, place of the event that sent the message or -1, kind] and,
// for each event that changed a node, what that node is from then on.
'use strict';
const run = JSON.parse(document.getElementById('run').textContent);
const canvas = document.querySelector('canvas');
const screen = canvas.getContext('2d');
// All but the cursor is drawn here, and again only when another part of the run is shown.
const picture = document.createElement('canvas');
let pen = picture.getContext('2d');
let shown = '';
const events = run.events;
const LEFT = 52, TOP = 34, LANE = 56, STRIP = 20;
const BY_KIND = ['other', 'append', 'vote'];
const lanes = new Map(run.nodes.map((node, at) => [node, TOP + run.rows * STRIP + 30 + at * LANE]));
const height = TOP + run.rows * STRIP + run.nodes.length * LANE + 16;

let cursor = Math.max(0, events.length - 1);
let byTime = false;
let zoom = 1; // 1 shows the whole run
let from = 0; // left edge, as a part of the run
let colours = {};
let waiting = false;

// The changes of each node in order, so that its state at the cursor is found by halving.
const changes = new Map(run.nodes.map((node) => [node, []]));
for (const change of run.changes) changes.get(change.n).push(change);

const clock = (ns) => ns < 1e9 ? `${(ns / 1e6).toFixed(ns < 1e7 ? 1 : 0)} ms` : `${(ns / 1e9).toFixed(2)} s`;
const end = Math.max(1, events.length ? events[events.length - 1][0] : 1);
const part = (at) => byTime ? events[at][0] / end : (at + 0.5) / events.length;
const width = () => canvas.clientWidth - LEFT - 24;
const x = (share) => LEFT + (share - from) * zoom * width();
const hue = (term) => `hsl(${(term * 137 + 210) % 360} 60% ${colours.light})`;

function stateAt(node, at) {
  const list = changes.get(node);
  let low = 0, high = list.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (list[middle].at <= at) low = middle + 1; else high = middle;
  }
  return list[low - 1];
}

// The first event at or right of a share of the run.
function firstAt(share) {
  let low = 0, high = events.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (part(middle) < share) low = middle + 1; else high = middle;
  }
  return low;
}

function draw() {
  waiting = false;
  const ratio = window.devicePixelRatio || 1;
  const wanted = [from, zoom, byTime, ratio, canvas.clientWidth, colours.text].join();
  if (wanted !== shown) {
    shown = wanted;
    pen = picture.getContext('2d');
    prepare(picture, ratio);
    const first = firstAt(from), last = firstAt(from + 1 / zoom);
    drawFaults();
    drawOperations();
    drawNodes(first, last);
    // Read by the check that loads this page.
    document.body.dataset.drawn = drawEvents(first, last);
    drawNames();
  }
  pen = screen;
  prepare(canvas, ratio);
  pen.drawImage(picture, 0, 0, canvas.clientWidth, height);
  drawCursor();
}

function prepare(surface, ratio) {
  surface.width = canvas.clientWidth * ratio;
  surface.height = height * ratio;
  pen.setTransform(ratio, 0, 0, ratio, 0, 0);
  pen.font = '12px system-ui, sans-serif';
}

function drawFaults() {
  for (const fault of run.faults) {
    const left = Math.max(LEFT, x(part(fault.from)));
    const right = Math.max(left + 3, x(fault.to < events.length ? part(fault.to) : 1));
    if (right < LEFT || left > canvas.clientWidth) continue;
    pen.fillStyle = colours.fault;
    pen.globalAlpha = 0.13;
    for (const node of fault.nodes) pen.fillRect(left, lanes.get(node) - 20, right - left, 40);
    pen.globalAlpha = 0.75;
    pen.fillRect(left, TOP + fault.row * STRIP - 10, right - left, 3);
    pen.globalAlpha = 1;
    // Its words end where those of the next one in its row begin.
    const next = run.faults.find((other) => other.row === fault.row && other.from > fault.from);
    const room = Math.min(next ? x(part(next.from)) : Infinity, canvas.clientWidth) - left - 8;
    pen.fillText(fitting(fault.text, room), left, TOP + fault.row * STRIP + 4);
  }
}

// What the evidence is about: from the question of a client to its answer.
function drawOperations() {
  for (const operation of run.operations) {
    const left = Math.max(LEFT, x(part(operation.from)));
    const right = Math.max(left + 3, x(operation.to < events.length ? part(operation.to) : 1));
    if (right < LEFT || left > canvas.clientWidth) continue;
    const top = TOP + operation.row * STRIP;
    pen.fillStyle = colours.asked;
    pen.globalAlpha = 0.12;
    pen.fillRect(left, top - 10, right - left, height - top);
    pen.globalAlpha = 1;
    pen.fillRect(left, top - 10, right - left, 3);
    // Its row is its own, so its words may go either way.
    const back = left > canvas.clientWidth / 2;
    pen.textAlign = back ? 'right' : 'left';
    const end = Math.min(right, canvas.clientWidth - 4);
    pen.fillText(fitting(operation.text, back ? end - LEFT : canvas.clientWidth - left - 8), back ? end : left, top + 4);
    pen.textAlign = 'left';
  }
}

function fitting(text, room) {
  if (pen.measureText(text).width <= room) return text;
  const letters = Math.floor(room / 7) - 1;
  return letters > 5 ? `${text.slice(0, letters)}…` : '';
}

function drawNodes(first, last) {
  for (const node of run.nodes) {
    const y = lanes.get(node);
    const list = changes.get(node);
    for (let k = 0; k < list.length; k++) {
      const until = k + 1 < list.length ? list[k + 1].at : events.length;
      if (until < first || list[k].at > last) continue;
      const left = Math.max(LEFT, x(part(list[k].at)));
      const right = until < events.length ? x(part(until)) : x(1);
      const { role, term } = list[k];
      if (role === 'down') {
        pen.strokeStyle = colours.line;
        pen.lineWidth = 1;
        pen.setLineDash([3, 4]);
      } else {
        pen.strokeStyle = hue(term);
        pen.lineWidth = role === 'Leader' ? 9 : role === 'Follower' ? 2 : 4;
      }
      pen.beginPath();
      pen.moveTo(left, y);
      pen.lineTo(Math.max(left + 0.5, right), y);
      pen.stroke();
      pen.setLineDash([]);
    }
  }
}

// Last, over arrows that come from further left.
function drawNames() {
  pen.clearRect(0, TOP + run.rows * STRIP, LEFT - 4, height);
  pen.fillStyle = colours.text;
  for (const node of run.nodes) pen.fillText(`n${node}`, 16, lanes.get(node) + 4);
}

function drawEvents(first, last) {
  // One path for each colour: ten thousand arrows in a few strokes.
  const paths = { other: new Path2D(), append: new Path2D(), vote: new Path2D() };
  const heads = (last - first) * 5 < width();
  // Far away many arrows fall on the same pixels: one of them is enough.
  const covered = new Set();
  let drawn = 0;
  for (let at = first; at < events.length; at++) {
    const [, node, , sent, kind] = events[at];
    if (at >= last && (sent < 0 || sent >= last)) continue;
    const visible = at >= first && at < last;
    const x1 = x(part(at));
    const x0 = sent >= 0 ? x(part(sent)) : x1;
    const pixels = `${Math.round(x0)} ${Math.round(x1)} ${sent >= 0 ? events[sent][1] : 0} ${node}`;
    const hidden = !heads && covered.has(pixels);
    covered.add(pixels);
    if (sent >= 0 && at >= first && sent < last && !hidden) {
      const path = paths[BY_KIND[kind]];
      const y0 = lanes.get(events[sent][1]), y1 = lanes.get(node);
      path.moveTo(x0, y0);
      path.lineTo(x1, y1);
      if (heads) {
        const angle = Math.atan2(y1 - y0, x1 - x0);
        for (const turn of [2.7, -2.7]) {
          path.moveTo(x1, y1);
          path.lineTo(x1 + 7 * Math.cos(angle + turn), y1 + 7 * Math.sin(angle + turn));
        }
      }
    }
    if (!visible) continue;
    drawn++;
    if (lanes.has(node) && !hidden) paths[BY_KIND[kind]].rect(x1 - 1, lanes.get(node) - 1, 2, 2);
  }
  pen.lineWidth = heads ? 1.3 : 0.6;
  for (const [name, path] of Object.entries(paths)) {
    pen.strokeStyle = colours[name];
    pen.stroke(path);
  }
  return drawn;
}

function drawCursor() {
  if (!events.length) return;
  const line = (at, colour, text) => {
    const place = x(part(at));
    if (place < LEFT || place > canvas.clientWidth) return;
    pen.strokeStyle = pen.fillStyle = colour;
    pen.lineWidth = 1.5;
    pen.beginPath();
    pen.moveTo(place, 18);
    pen.lineTo(place, height);
    pen.stroke();
    pen.textAlign = place > canvas.clientWidth / 2 ? 'right' : 'left';
    pen.fillText(text, place, 12);
    pen.textAlign = 'left';
  };
  if (run.failed >= 0) line(run.failed, colours.mark, cursor === run.failed ? '' : 'rule violated here');
  line(cursor, colours.text, `${clock(events[cursor][0])}${cursor === run.failed ? ': rule violated here' : ''}`);
  const [, node, , sent] = events[cursor];
  if (sent >= 0) {
    pen.lineWidth = 3;
    pen.strokeStyle = colours.text;
    pen.beginPath();
    pen.moveTo(x(part(sent)), lanes.get(events[sent][1]));
    pen.lineTo(x(part(cursor)), lanes.get(node));
    pen.stroke();
  }
}

function cell(row, text) {
  const made = row.appendChild(document.createElement('td'));
  made.textContent = text;
  return made;
}

// What every node is after the event at the cursor.
function showState() {
  if (!events.length) return;
  const [time, , text] = events[cursor];
  const place = document.getElementById('event');
  place.textContent = text;
  const small = document.createElement('small');
  small.textContent = `event ${run.first + cursor} of ${run.first + events.length - 1}, ${clock(time)}: `;
  place.prepend(small);
  const table = document.getElementById('nodes');
  table.replaceChildren();
  const head = table.insertRow();
  for (const name of ['', 'role', 'term', 'vote', 'log (each box shows the term of an entry; filled: committed, dotted: not yet persisted)']) {
    head.appendChild(document.createElement('th')).textContent = name;
  }
  for (const node of run.nodes) {
    const row = table.insertRow();
    const now = stateAt(node, cursor);
    cell(row, `n${node}`);
    if (!now) { cell(row, 'not started'); continue; }
    cell(row, now.role);
    cell(row, now.term);
    cell(row, now.vote ? `n${now.vote}${now.saved ? '' : ' (not persisted)'}` : '');
    const log = cell(row, '');
    drawLog(log, now);
  }
}

function drawLog(place, now) {
  const all = now.log.flatMap(([term, count]) => Array(count).fill(term));
  const hidden = Math.max(0, all.length - 40);
  if (hidden) place.append(`${hidden} earlier entries `);
  for (let index = hidden + 1; index <= all.length; index++) {
    const entry = place.appendChild(document.createElement('i'));
    const term = all[index - 1];
    entry.textContent = term || '?';
    entry.title = `entry ${index} of term ${term}`;
    entry.style.borderColor = hue(term);
    if (index > now.durable) entry.className = 'loose';
    if (index <= now.commit) {
      entry.classList.add('committed');
      entry.style.background = hue(term);
    }
  }
}

function show() {
  if (waiting) return;
  waiting = true;
  requestAnimationFrame(draw);
}

function move(to) {
  cursor = Math.min(events.length - 1, Math.max(0, to));
  const share = events.length ? part(cursor) : 0;
  if (share < from || share > from + 1 / zoom) scroll(share - 0.5 / zoom);
  showState();
  show();
}

function scroll(to) {
  from = Math.min(1 - 1 / zoom, Math.max(0, to));
  show();
}

function enlarge(by, around) {
  const before = (around - LEFT) / width() / zoom + from;
  zoom = Math.min(Math.max(1, events.length / 8), Math.max(1, zoom * by));
  scroll(before - (around - LEFT) / width() / zoom);
}

function neighbour(step) {
  const node = events[cursor][1];
  let at = cursor + step;
  while (at >= 0 && at < events.length && events[at][1] !== node) at += step;
  return at;
}

addEventListener('keydown', (key) => {
  const step = { ArrowLeft: -1, ArrowRight: 1 }[key.key];
  if (step) move(key.shiftKey ? neighbour(step) : cursor + step);
  else if (key.key === 'Home') move(0);
  else if (key.key === 'End') move(events.length - 1);
  else if (key.key === '+' || key.key === '=') enlarge(1.5, x(part(cursor)));
  else if (key.key === '-') enlarge(1 / 1.5, x(part(cursor)));
  else if (key.key === 't' || key.key === 'T') { byTime = !byTime; move(cursor); }
  else return;
  key.preventDefault();
});
canvas.addEventListener('wheel', (wheel) => {
  wheel.preventDefault();
  if (wheel.shiftKey || Math.abs(wheel.deltaX) > Math.abs(wheel.deltaY)) {
    scroll(from + (wheel.deltaX || wheel.deltaY) / width() / zoom);
  } else {
    enlarge(wheel.deltaY < 0 ? 1.2 : 1 / 1.2, wheel.offsetX);
  }
}, { passive: false });
canvas.addEventListener('click', (click) => {
  const share = (click.offsetX - LEFT) / width() / zoom + from;
  const near = firstAt(share);
  let best = cursor, distance = Infinity;
  for (let at = Math.max(0, near - 200); at < Math.min(events.length, near + 200); at++) {
    const away = Math.hypot(x(part(at)) - click.offsetX, ((lanes.get(events[at][1]) ?? 0) - click.offsetY) / 2);
    if (away < distance) [best, distance] = [at, away];
  }
  move(best);
});

function colour() {
  const style = getComputedStyle(document.documentElement);
  for (const name of ['text', 'line', 'append', 'vote', 'other', 'fault', 'asked', 'mark', 'light']) {
    colours[name] = style.getPropertyValue(`--${name}`).trim();
  }
  showState();
  show();
}
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', colour);
addEventListener('resize', show);
canvas.style.height = `${height}px`;
colour();
draw();
