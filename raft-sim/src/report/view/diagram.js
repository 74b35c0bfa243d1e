
// Draws the space-time diagram: nodes are lines, messages are arrows, and time goes to the right.
const canvas = document.querySelector('canvas');
const pen = canvas.getContext('2d');
const LEFT = 44, RIGHT = 24, STRIP = 19, AXIS = 26, BADGE = 9;
const LANE = run.nodes.length > 3 ? 44 : 60;
const TOP = 22 + run.rows * STRIP;
// The height of each shown node's line, and of the axis.
let lanes = new Map(), bottom = 0;
const FONT = '12px system-ui, sans-serif';

// `from` and `span` give the visible part of the run, on a scale from 0 to 1.
const view = { spacing: 'explained', heartbeats: false, from: 0, span: 1, cursor: 0, sentence: undefined };
const colours = {};
// The position of each event on that scale, followed by 1 for the end of the run.
const places = new Float64Array(events.length + 1);
// The sentence numbers that are on the screen, for finding the one under the mouse.
let badges = [];
// A copy of `canvas.clientWidth`, which is too slow to read for every event.
let canvasWidth = 0;

const isShown = (at) => !hidden.has(events[at][1])
  && (view.heartbeats || events[at][4] !== HEARTBEAT || explained.has(at));
const width = () => canvasWidth - LEFT - RIGHT;
const x = (at) => LEFT + (places[at] - view.from) / view.span * width();
const placeOf = (pixel) => view.from + (pixel - LEFT) / width() * view.span;
const firstAt = (place) => bisect(events.length, (at) => places[at] >= place);
const duration = Math.max(1, run.end, events.at(-1)?.[0] ?? 1);

function layOut() {
  lanes = new Map(shownNodes().map((node, at) => [node, TOP + 34 + at * LANE]));
  bottom = TOP + 56 + (lanes.size - 1) * LANE;
  const weights = Float64Array.from(events, (_, at) => Number(isShown(at)));
  if (view.spacing === 'explained' && sentences.length) {
    // Give the explained events most of the width, however many other events there are.
    const others = weights.reduce((sum, weight) => sum + weight);
    weights.forEach((weight, at) => { weights[at] = weight * sentences.length / (others || 1) / 2; });
    for (const sentence of sentences) {
      for (const at of sentence.events) {
        weights[at] += 0.4 / sentence.events.length;
        if (events[at][3] >= 0) weights[events[at][3]] += 0.3 / sentence.events.length;
      }
      weights[sentence.event] += 0.6;
    }
  }
  // An outage at the end of a run needs room even if it has no events.
  const margin = run.outages.at(-1)?.to === events.length ? 1.1 : 1;
  const total = margin * weights.reduce((sum, weight) => sum + weight, 0) || 1;
  let before = 0;
  weights.forEach((weight, at) => {
    places[at] = view.spacing === 'time' ? events[at][0] / duration : (before + weight / 2) / total;
    before += weight;
  });
  places[events.length] = 1;
}

function draw() {
  const ratio = devicePixelRatio || 1;
  canvas.style.height = `${bottom + AXIS + 2}px`;
  canvasWidth = canvas.clientWidth;
  canvas.width = canvasWidth * ratio;
  canvas.height = canvas.clientHeight * ratio;
  pen.scale(ratio, ratio);
  pen.font = FONT;
  pen.textBaseline = 'middle';
  for (const [node, y] of lanes) label(`n${node}`, 10, y, colours.text);
  if (!events.length) return;
  pen.beginPath();
  pen.rect(LEFT - BADGE, 0, canvasWidth, canvas.clientHeight);
  pen.clip();
  const first = firstAt(placeOf(LEFT - BADGE)), last = firstAt(placeOf(canvasWidth));
  drawAxis();
  drawBands(run.faults, colours.fault);
  drawBands(run.outages, colours.outage);
  drawBands(run.operations, colours.client);
  // The browser check reads this count.
  document.body.dataset.drawn = drawEvents(first, last);
  drawLanes(first, last);
  drawCursor();
  drawBadges();
}

function label(text, left, y, colour, align = 'left') {
  pen.fillStyle = colour;
  pen.textAlign = align;
  pen.fillText(text, left, y);
}

function line(x0, y0, x1, y1, colour, thickness, dashes = []) {
  const path = new Path2D(`M${x0} ${y0}L${x1} ${y1}`);
  stroke(path, colour, thickness, dashes);
}

function stroke(path, colour, thickness, dashes = []) {
  pen.strokeStyle = colour;
  pen.lineWidth = thickness;
  pen.setLineDash(dashes);
  pen.stroke(path);
}

const fits = (text, room) => pen.measureText(text).width <= room;

function shortened(text, room) {
  if (fits(text, room)) return text;
  const letters = bisect(text.length, (length) => !fits(`${text.slice(0, length + 1)}…`, room));
  return letters > 5 ? `${text.slice(0, letters)}…` : '';
}

function drawAxis() {
  const ticks = [];
  const count = Math.max(1, Math.floor(width() / 95));
  if (view.spacing === 'time') {
    const least = view.span * duration / count, power = 10 ** Math.floor(Math.log10(least));
    const step = [1, 2, 5, 10].map((factor) => factor * power).find((round) => round >= least);
    for (let k = Math.ceil(view.from * duration / step); k * step <= (view.from + view.span) * duration; k++) {
      ticks.push([LEFT + (k * step / duration - view.from) / view.span * width(), clock(k * step, step)]);
    }
  } else {
    for (let k = 0; k < count; k++) {
      const at = Math.min(events.length - 1, firstAt(view.from + view.span * (k + 0.3) / count));
      // The steps of a script take no simulated time.
      const text = run.scripted ? `event ${run.first + at}` : clock(events[at][0]);
      if (x(at) - (ticks.at(-1)?.[0] ?? -99) > 65) ticks.push([x(at), text]);
    }
  }
  line(0, bottom, canvasWidth, bottom, colours.other, 1);
  for (const [left, text] of ticks) {
    line(left, bottom, left, bottom + 5, colours.other, 1);
    label(text, left, bottom + 15, colours.quiet, left < LEFT + 15 ? 'left' : 'center');
  }
}

// Returns the left and right edge of a bar. A fault or an outage can begin and end between events.
function edges({ from, to, times }) {
  if (view.spacing !== 'time' || !times) return [x(from), x(to)];
  return times.map((ns) => LEFT + (ns / duration - view.from) / view.span * width());
}

// Draws faults, outages or client operations, each as a labelled bar that also shades its nodes.
function drawBands(bands, colour) {
  const nextInRow = new Map();
  // One path keeps overlapping faults from adding up to a solid colour.
  const shade = new Path2D();
  const visible = bands.filter((band) => edges(band)[1] >= LEFT && edges(band)[0] <= canvasWidth);
  for (const band of visible.toReversed()) {
    const { row, nodes = [], text } = band;
    const [start, end] = edges(band);
    const left = Math.max(LEFT - BADGE, start), length = Math.max(2, end - left), top = 22 + row * STRIP;
    if (length > 2) for (const [node, y] of lanes) if (nodes.includes(node)) shade.rect(left, y - 20, length, 40);
    pen.fillStyle = colour;
    pen.fillRect(left, top, length, 3);
    const room = (nextInRow.get(row) ?? canvasWidth) - left - 6;
    const isAlone = !nextInRow.has(row) && visible.find((other) => other.row === row) === band;
    nextInRow.set(row, left);
    if (isAlone && !fits(text, room)) {
      label(shortened(text, canvasWidth - LEFT), canvasWidth - 6, top + 11, colour, 'right');
    } else if (room > 40) {
      label(shortened(text, room), left, top + 11, colour);
    }
  }
  pen.fillStyle = colour;
  pen.globalAlpha = 0.1;
  pen.fill(shade);
  pen.globalAlpha = 1;
}

function drawLanes(first, last) {
  for (const [node, y] of lanes) {
    const list = changes.get(node);
    for (let k = Math.max(0, bisect(list.length, (k) => list[k].at > first) - 1); list[k]?.at <= last;) {
      const { role, term, at } = list[k];
      while (list[k]?.role === role && list[k].term === term) k++;
      const left = Math.max(LEFT - BADGE, x(at));
      const right = Math.min(canvasWidth, Math.max(left + 1, x(list[k]?.at ?? events.length)));
      const [fill, ink] = colourOf(term);
      const name = (texts) => texts.find((text) => fits(text, right - left - 6)) ?? '';
      if (role === 'down') {
        line(left, y, right, y, colours.other, 1, [3, 4]);
        label(name(['✕ down', '✕']), left + 3, y + 11, colours.fault);
      } else if (role === 'Leader') {
        line(left, y, right, y, fill, 16);
        label(name([`leader of term ${term}`, `term ${term}`, `${term}`]), left + 4, y + 1, ink);
      } else {
        const isCandidate = role.endsWith('Candidate');
        line(left, y, right, y, fill, isCandidate ? 7 : 3, isCandidate ? [4, 2] : []);
        label(name([`term ${term}`, `${term}`]), left + 3, y + 12, colours.quiet);
      }
    }
  }
}

// Returns the event that sent the message of the event `at`, or -1 if no shown node did.
const visibleSender = (at) => (lanes.has(events[events[at][3]]?.[1]) ? events[at][3] : -1);

// Adds the event `at` to `path`: an arrow if it receives a message, and otherwise a short tick.
function trace(path, at, hasHead) {
  const node = events[at][1], sent = visibleSender(at);
  if (!lanes.has(node)) return;
  const x1 = x(at), y = lanes.get(node);
  const [x0, y0] = sent >= 0 ? [x(sent), lanes.get(events[sent][1])] : [x1, y - 12];
  const y1 = sent >= 0 ? y - Math.sign(y - y0) * (stateAt(node, at)?.role === 'Leader' ? 8 : 2) : y;
  path.moveTo(x0, y0);
  path.lineTo(x1, y1);
  if (sent < 0 || !hasHead) return;
  const angle = Math.atan2(y1 - y0, x1 - x0);
  for (const turn of [2.7, -2.7]) {
    path.moveTo(x1, y1);
    path.lineTo(x1 + 7 * Math.cos(angle + turn), y1 + 7 * Math.sin(angle + turn));
  }
}

// Draws the events from `first` to before `last`, and returns the number that are not hidden.
function drawEvents(first, last) {
  // One path for each style draws thousands of arrows in a few strokes.
  const [faint, strong] = [0, 1].map(() => [OTHER, ENTRIES, ELECTION, HEARTBEAT].map(() => new Path2D()));
  // A crowded diagram gets one arrow for each pair of nodes in a stretch of a few pixels.
  const grain = last - first > 2 * width() ? 4 : 1;
  const covered = new Set();
  let drawn = 0;
  for (let at = first; at < events.length; at++) {
    const [, node, , sent, kind] = events[at];
    if ((at >= last && (sent < 0 || sent >= last)) || !isShown(at)) continue;
    if (at < last) drawn++;
    const spot = ((Math.round(x(at) / grain) * 64 + node) * 64 + (events[sent]?.[1] ?? 0)) * 4 + kind;
    if (explained.has(at)) trace(strong[kind], at, true);
    else if (!covered.has(spot)) trace(faint[kind], at, places[at] - places[at - 1] > 4 * view.span / width());
    covered.add(spot);
  }
  const isBackground = view.spacing === 'explained' && explained.size || drawn > width() / 2;
  for (const [paths, alpha, thickness] of [[faint, isBackground ? 0.2 : 0.6, 1], [strong, 1, 1.5]]) {
    pen.globalAlpha = alpha;
    paths.forEach((path, kind) => {
      const colour = kind === ENTRIES || kind === ELECTION ? colours.text : colours.other;
      stroke(path, colour, thickness, kind === ELECTION ? [5, 2] : []);
    });
  }
  labelEntries(first, last);
  return drawn;
}

// Writes the log indexes that a message carries beside its arrow, where there is room.
function labelEntries(first, last) {
  const isSparse = last - first < width() / 12;
  const taken = new Map();
  for (let at = first; at < last; at++) {
    const [, node, , sent, , indexes] = events[at];
    if (!indexes || visibleSender(at) < 0 || !lanes.has(node) || !(isSparse || explained.has(at))) continue;
    const y0 = lanes.get(events[sent][1]), y1 = lanes.get(node);
    const y = y0 + Math.sign(y1 - y0) * 20, left = x(sent) + (x(at) - x(sent)) * (y - y0) / (y1 - y0) + 5;
    if (left < taken.get(y)) continue;
    taken.set(y, left + pen.measureText(`#${indexes}`).width + 4);
    label(`#${indexes}`, left, y, colours.text);
  }
}

function drawCursor() {
  const mark = (at, colour, text, side) => {
    line(x(at), 4, x(at), bottom, colour, 1.5);
    const isLeft = side < 0 ? fits(text, x(at) - LEFT) : !fits(text, canvasWidth - x(at) - 8);
    label(text, x(at) + (isLeft ? -5 : 5), 11, colour, isLeft ? 'right' : 'left');
  };
  const isNear = run.failed >= 0 && Math.abs(x(view.cursor) - x(run.failed)) < 150;
  if (run.failed >= 0) mark(run.failed, colours.fault, 'rule broken', -1);
  if (view.cursor !== run.failed) mark(view.cursor, colours.text, isNear ? '' : 'selected', 1);
  const path = new Path2D();
  trace(path, view.cursor, true);
  stroke(path, colours.text, 3);
}

// Draws the number of each sentence above its event. Numbers that would overlap move to the left.
function drawBadges() {
  badges = [];
  const taken = new Map();
  pen.font = '600 11px system-ui, sans-serif';
  for (const sentence of sentences.toSorted((one, other) => other.event - one.event || other.number - one.number)) {
    if (hidden.has(events[sentence.event][1])) continue;
    const wanted = x(sentence.event), y = (lanes.get(events[sentence.event][1]) ?? TOP + 34) - 20;
    const left = Math.min(wanted, (taken.get(y) ?? Infinity) - 2 * BADGE - 1);
    const isKept = sentence.faulty || sentence === view.sentence;
    if (wanted < LEFT - BADGE || wanted > canvasWidth || (wanted - left > 5 * BADGE && !isKept)) continue;
    taken.set(y, left);
    badges.push({ left, y, sentence });
    const shape = new Path2D();
    shape.roundRect(left - BADGE, y - BADGE, 2 * BADGE, 2 * BADGE, sentence.faulty ? 2 : BADGE);
    pen.fillStyle = sentence.faulty ? colours.fault : colours.text;
    pen.fill(shape);
    if (sentence === view.sentence) stroke(shape, pen.fillStyle, 5);
    label(sentence.number, left, y + 1, colours.back, 'center');
  }
}
