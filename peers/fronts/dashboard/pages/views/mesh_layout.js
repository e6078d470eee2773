// Where the picture of the mesh puts each zone and each member.  Nothing here draws.
//
// A zone is a card with a honeycomb of cells, which has some more cells than members.  A member keeps
// its cell while others come and go; a new plan is made only if the zones or the size of the picture
// change, or if a zone outgrows its card or shrinks to a fraction.  A partition has a plan of its own,
// with two sides; after it, the members return to their cells.

import { inOrder } from "../state/order.js";

// All sizes are in pixels.
const CARD = { width: 68, height: 36, head: 20, pad: 4 };
const RIFT = 44;
const TITLE = 22;
// The room above the cards for the lines between zones: above a single row, and between several.
const ARCS = 44;
const LANE = 15;
const WIDEST = 132;
/** From this distance between members, their names fit below them. */
export const NAMED = 44;
// The distance between the rows of a honeycomb, as a share of that between its cells.
export const ROW = 0.88;
const PLANS = 8;
// A picture of up to this many members grows, up to this height, until they are this far apart.
const LEGIBLE = { members: 20, height: 720, pitch: 51 };

const plans = new Map();

/**
 * Return `{height, pitch, sides, cards}` for `sides`: the members on this peer's side and, in a
 * partition, those on the other.  Each card has its `members`, and `cellOf(name)`.
 */
export function arrange(sides, width, height) {
  const groups = sides.map(byZone);
  const all = groups.flat();
  const key = JSON.stringify([width, height, groups.map((side) => side.map(({ zone }) => zone))]);
  const suits = ({ cells, planned }, place) => all[place].members.length <= cells.length && all[place].members.length * 4 >= planned;
  const plan = plans.get(key)?.cards.every(suits) ? plans.get(key) : makePlan(groups, width, height);
  plans.delete(key);
  plans.set(key, plan);
  if (plans.size > PLANS) plans.delete(plans.keys().next().value);
  return { ...plan, cards: plan.cards.map((card, place) => seat(card, all[place].members)) };
}

/** Return the least height at which all members have their names; 0 if there are too many. */
export function heightForNames(sides, width) {
  if (sides.flat().length > LEGIBLE.members) return 0;
  const groups = sides.map(byZone);
  for (let height = 120; height <= LEGIBLE.height; height += 10) {
    if (layOut(groups, width, height).every(({ pitch }) => pitch >= LEGIBLE.pitch)) return height;
  }
  return 0;
}

function byZone(members) {
  const zones = new Map();
  for (const member of members) {
    const zone = member.zone ?? "";
    if (!zones.has(zone)) zones.set(zone, []);
    zones.get(zone).push(member);
  }
  return [...zones.keys()].sort(inOrder).map((zone) => ({ zone, members: zones.get(zone) }));
}

/** Give newcomers the free cells nearest to the middle, in the order of reading. */
function seat(card, members) {
  const { seats, cells } = card;
  const names = new Set(members.map(({ name }) => name));
  for (const name of seats.keys()) if (!names.has(name)) seats.delete(name);
  const taken = new Set(seats.values());
  const newcomers = [...names].filter((name) => !seats.has(name));
  const free = cells.filter((cell) => !taken.has(cell)).slice(0, newcomers.length);
  free.sort((one, other) => one.y - other.y || one.x - other.x).forEach((cell, place) => seats.set(newcomers[place], cell));
  return { ...card, members, cellOf: (name) => seats.get(name) };
}

function makePlan(groups, width, least) {
  for (let height = least; ; height += Math.max(40, height >> 3)) {
    const sides = layOut(groups, width, height);
    const pitch = Math.min(...sides.map((side) => side.pitch));
    // A picture that is too small for its zones grows.
    if (pitch < 3) continue;
    const cards = sides.flatMap(({ cards }, side) => cards.map((card) => ({ ...card, side, cells: honeycomb(card, pitch), seats: new Map() })));
    return { height, pitch, sides, cards };
  }
}

function layOut(groups, width, height) {
  const boxes = groups.length > 1 ? split(groups, width, height) : [{ x: 1, y: 0, width: width - 2, height: height - 1 }];
  return boxes.map((box, side) => ({ ...box, ...bestRows(groups[side], groups.length > 1 ? inside(box) : box) }));
}

/** Return the boxes of the two sides: beside each other or, on a phone, one above the other. */
function split(groups, width, height) {
  const [near, far] = groups.map((side) => side.reduce((sum, { members }) => sum + Math.sqrt(members.length), 0));
  const share = Math.min(0.68, Math.max(0.32, near / (near + far)));
  const isStacked = width < 480;
  const rift = isStacked ? RIFT / 2 : RIFT;
  const first = Math.round(((isStacked ? height : width) - rift) * share);
  return isStacked
    ? [{ x: 0, y: 0, width, height: first }, { x: 0, y: first + rift, width, height: height - first - rift }]
    : [{ x: 0, y: 0, width: first, height }, { x: first + rift, y: 0, width: width - first - rift, height }];
}

function inside({ x, y, width, height }) {
  return { x: x + 8, y: y + TITLE, width: width - 16, height: height - TITLE - 8 };
}

/** Return the cards in that number of rows which leaves the members the most room. */
function bestRows(groups, box) {
  let best;
  for (let rows = 1; rows === 1 || rows <= Math.min(groups.length, box.height / CARD.height); rows++) {
    const cards = inRows(groups, box, rows);
    const pitch = Math.min(...cards.map(widestPitch));
    // One row has the clearest lines, but names matter more.
    const merit = (rows === 1 ? pitch * 1.3 : pitch) + (pitch >= LEGIBLE.pitch ? WIDEST : 0);
    if (!best || merit > best.merit) best = { cards, pitch, merit, rows };
  }
  return best;
}

function inRows(groups, box, rows) {
  const above = rows > 1 ? LANE : box.height < 170 ? LANE + 8 : ARCS;
  const top = groups.length > 1 || box.y ? above : 1;
  const [left, gap] = rows > 1 ? [10, 6] : [0, 14];
  const height = box.height / rows - top;
  const perRow = Math.ceil(groups.length / rows);
  // In steps, so that zones of nearly one size get cards of one size.
  const largest = Math.max(...groups.map(({ members }) => members.length));
  const weight = ({ members }) => Math.ceil((3 * members.length) / largest - 0.01) ** 2;
  return Array.from({ length: rows }, (_, row) => groups.slice(row * perRow, (row + 1) * perRow)).flatMap((part, row) => {
    const spare = box.width - left - perRow * (CARD.width + gap) + gap;
    const total = part.reduce((sum, group) => sum + weight(group), 0) * (perRow / part.length);
    let x = box.x + left;
    return part.map((group) => {
      const width = CARD.width + (spare * weight(group)) / total;
      const card = { zone: group.zone, planned: group.members.length, x, y: box.y + top + row * (height + top), width, height };
      x += width + gap;
      return card;
    });
  });
}

function widestPitch(card) {
  if (card.width < CARD.width || card.height < CARD.height) return 0;
  const wanted = Math.ceil(card.planned * 1.12) + 1;
  for (let pitch = WIDEST; pitch > 2; pitch *= 0.97) {
    const { rows, columns } = grid(card, pitch);
    if (rows * columns - (columns > 1 ? Math.floor(rows / 2) : 0) >= wanted) return pitch;
  }
  return 0;
}

function grid({ width, height }, pitch) {
  const room = height - CARD.head - CARD.pad;
  return { columns: Math.floor((width - 2 * CARD.pad) / pitch), rows: Math.max(0, Math.floor((room - pitch) / (pitch * ROW)) + 1) };
}

/** Return the cells of a card, from the middle outwards. */
function honeycomb(card, pitch) {
  const { rows, columns } = grid(card, pitch);
  const middle = { x: card.x + card.width / 2, y: card.y + (card.height + CARD.head - CARD.pad) / 2 };
  const stretch = Math.max(1, Math.sqrt(card.width / card.height));
  const cells = [];
  for (let row = 0; row < rows; row++) {
    const count = columns > 1 ? columns - (row % 2) : 1;
    for (let column = 0; column < count; column++) {
      const [x, y] = [(column - (count - 1) / 2) * pitch, (row - (rows - 1) / 2) * pitch * ROW];
      cells.push({ x: middle.x + x, y: middle.y + y, far: Math.hypot(x / stretch, y) });
    }
  }
  return cells.sort((one, other) => one.far - other.far);
}
