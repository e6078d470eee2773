// The picture of the mesh: members by zone, the paths to them, and a partition as a rift.
//
// It draws only what this peer knows, so every line begins at this peer or at its zone.  Each standing
// has a shape as well as a colour.  The members are links, and together they are one stop of the Tab key.

import { html, useLayoutEffect, useMemo, useRef, useState } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { byServer, standing, STANDINGS, titleOf, workersOf } from "../state/members.js";
import { duration, milliseconds, useMesh } from "../parts/common.js";
import { isGone } from "./member_facts.js";
import { arrange, heightForNames, NAMED, ROW } from "./mesh_layout.js";
import { count, Rift, SHAPES, shorten, useSize, Zone } from "./mesh_shapes.js";
import { RegionPicture } from "./region_picture.js";

// More members than these jump to a new place, and do not glide.
const GLIDING = 300;
// Up to this many members have a thread from this peer, once they have answered it.
const THREADS = 40;
// In a dense picture, up to this many members in trouble keep this radius, so that you see each.
const STRIKING = { members: 100, radius: 5.5 };
// More faulty paths than these have their rings, but no lines.
const FAULT_LINES = 12;
// In milliseconds: how long the picture says that a partition has healed.
const HEALED = 60_000;

/** The picture with its legend; it fills the box that it is given, and enlarges it if names need that. */
export function MeshPicture() {
  const { info, members } = useMesh();
  const stage = useRef(null);
  const size = useSize(stage);
  const beyond = new Set(members.filter((each) => each.cut_off));
  const healing = followHealing(members, beyond);
  // A member that ended apart from the partition is on neither side.
  const near = members.filter((member) => !beyond.has(member) && !(beyond.size && isGone(member)));
  const sides = [near, [...beyond]].filter((side) => side.length).map((side) => byServer(side, info, fault));
  // Most changes of the mesh are invisible here, and 2,000 members take long to draw.
  const looks = sides.flat().map((each) => [each.name, each.services, each.size, each.workers && each.instances, titleOf(each), each.zone, standing(each, info).state, each.path, each.path_way, each.rtt, each.cut_off]).join();
  const canDraw = size?.width > 120 && sides.length > 0;
  const minHeight = useMemo(() => (canDraw ? heightForNames(sides, size.width) : 0), [looks, size?.width]);
  const drawing = useMemo(() => {
    if (!canDraw) return null;
    return html`<${Drawing} plan=${arrange(sides, size.width, size.height)} width=${size.width} info=${info} back=${healing.back} />`;
  }, [looks, size, healing.text, info.name]);
  return html`<div class="mesh-picture">
    <${RegionPicture} info=${info} />
    <div class="mesh-stage" ref=${stage} style=${{ minHeight: `${minHeight}px` }}>${drawing}</div>
    <${Legend} members=${[...near, ...beyond]} info=${info} news=${healing.text} />
  </div>`;
}

let parted = { names: new Set(), seenAt: 0, isOpen: false };

/** Return the names of the members that are back from the last partition, and a sentence about them. */
function followHealing(members, beyond) {
  const now = Date.now();
  if (now - parted.seenAt > HEALED || (beyond.size && !parted.isOpen)) parted = { names: new Set(), seenAt: 0 };
  parted.isOpen = beyond.size > 0;
  if (parted.isOpen) parted.seenAt = now;
  for (const { name } of beyond) parted.names.add(name);
  const known = members.filter(({ name, settled }) => parted.names.has(name) && !settled);
  const back = new Set(known.filter(({ status }) => status === "alive").map(({ name }) => name));
  // While a partition begins, single members that were suspected by mistake come back too.
  if (back.size <= beyond.size || !back.size) return { back: new Set() };
  const text = back.size < known.length ? `Healing: ${count(back.size)} of ${count(known.length)} are back` : `Partition healed: ${count(back.size)} are back`;
  return { back, text };
}

function Drawing({ plan, width, info, back }) {
  const { pitch, cards, sides, height } = plan;
  const [chosen, setChosen] = useState(null);
  const point = useRef(null);
  const isNamed = pitch >= NAMED;
  const isRoomy = pitch >= 2 * NAMED;
  // A generated name has its service in a second line, for which the marks make room.
  const hasServices = cards.some(({ members }) => members.some(subtitle));
  const lineHeight = isRoomy ? 16 : 12;
  const labelHeight = hasServices ? 2 * lineHeight : lineHeight;
  const radius = isNamed ? Math.min(pitch * 0.27, 30, (pitch * ROW - labelHeight - 2) / 2.2) : Math.min(13, pitch * 0.45);
  const room = pitch / (isRoomy ? 8.4 : 6.4);
  // An ellipsis is as wide as two letters.
  const fitted = (text) => shorten(text, text.length > room ? room - 1 : room);
  const caption = ({ member, x, y }, line, kind, text) => html`<text key=${member.name} class=${kind} y=${radius * 1.2 + line * lineHeight}
    style=${{ transform: `translate(${x}px, ${y}px)` }}>${fitted(text)}</text>`;
  const places = new Map();
  // Once for each plan: its rows must not be compared with a later digest.
  const standings = useMemo(() => new Map(cards.flatMap(({ members }) => members.map((each) => [each.name, standing(each, info)]))), [plan]);
  for (const card of cards) {
    for (const member of card.members) {
      const { x, y } = card.cellOf(member.name);
      places.set(member.name, { member, ...standings.get(member.name), card, x, y: isNamed ? y - labelHeight / 2 : y });
    }
  }
  const own = places.get(info.name);
  const stop = places.has(chosen) ? chosen : own ? info.name : places.keys().next().value;
  const nameAt = ({ target }) => target.closest("[data-member]")?.dataset.member;
  const show = (event) => point.current(nameAt(event));
  const hide = () => point.current(undefined);
  const move = (event) => {
    if (event.key === "Escape") hide();
    const name = neighbour(places, nameAt(event), event);
    if (name === undefined) return;
    event.preventDefault();
    setChosen(name);
    event.currentTarget.querySelector(`[data-member="${CSS.escape(name)}"]`).focus();
  };
  const all = [...places.values()];
  const faulty = all.filter(({ member }) => hasFault(member));
  const isIll = ({ kind }) => kind === "warn" || kind === "bad";
  const ill = radius < STRIKING.radius ? all.filter((place) => isIll(place) && !place.card.side) : [];
  const striking = new Set(ill.length <= STRIKING.members ? ill : []);
  const reached = own && all.length <= THREADS ? all.filter(({ member }) => member.status === "alive" && member.rtt != null && !member.path) : [];
  return html`
    <svg width=${width} height=${height} class=${`${places.size <= GLIDING ? "gliding" : ""} ${isRoomy ? "roomy" : ""}`} role="group"
      aria-label=${`The members as ${info.name} sees them. Use the arrow keys to move between them.`}
      onPointerOver=${show} onPointerLeave=${hide} onfocusin=${show} onfocusout=${hide} onKeyDown=${move}>
      ${sides.length > 1 && html`<${Rift} sides=${sides} cards=${cards} />`}
      ${own && html`<${RoundTrips} plan=${plan} home=${own.card} />`}
      <g>${cards.map((card) => html`<${Zone} key=${`${card.side} ${card.zone}`} card=${card} isOnly=${cards.every(({ zone }) => !zone)} />`)}</g>
      <g aria-hidden="true">
        ${reached.map((place) => html`<path class="mesh-thread" d=${bow(own, place)} />`)}
        ${own && faulty.slice(0, FAULT_LINES).map((place) => html`<path class="mesh-fault" d=${bow(own, place)} />`)}
      </g>
      <g>
        ${[...all.filter((place) => !striking.has(place)), ...striking].map((place) => {
          const { member, state, text, x, y } = place;
          const { name, zone } = member;
          const isOwn = name === info.name;
          const label = [titleOf(member), member.services && `runs ${member.services.join(", ")}`, workersOf(member), isOwn && "this peer", text, zone && `zone ${zone}`, hasFault(member) && fault(member)];
          return html`<a key=${name} href=${link("members", name)} data-member=${name} data-state=${state}
            class=${`mesh-member ${back.has(name) ? "back" : ""} ${striking.has(place) ? "striking" : ""}`} tabindex=${name === stop ? 0 : -1}
            aria-label=${label.filter(Boolean).join(", ")} style=${{ transform: `translate(${x}px, ${y}px)` }}>
            <circle r=${striking.has(place) ? STRIKING.radius + 2 : radius * 1.3} />
            <path d=${SHAPES[state]} transform=${`scale(${striking.has(place) ? STRIKING.radius : radius})`} />
          </a>`;
        })}
      </g>
      <g aria-hidden="true">
        ${isNamed && all.map((place) => caption(place, 1, place === own ? "mesh-name own" : "mesh-name", titleOf(place.member)))}
        ${isNamed && all.map((place) => subtitle(place.member) && caption(place, 2, "mesh-service", subtitle(place.member)))}
      </g>
      <g aria-hidden="true">${faulty.map(({ x, y }) => html`<circle class="mesh-fault ring" cx=${x} cy=${y} r=${Math.max(5, radius * 1.2 + 1.5)} />`)}</g>
      ${own && html`<g class="mesh-own" aria-hidden="true" style=${{ transform: `translate(${own.x}px, ${own.y}px)` }}>
        <circle r=${Math.max(7, radius * 1.12 + 2)} /><circle class="dot" r=${Math.max(2, radius * 0.28)} />
      </g>`}
    </svg>
    <${Facts} point=${point} places=${places} radius=${radius} />
  `;
}

/** Return the line below a name, such as `orders` or, for a web server with four workers, `orders ×4`. */
function subtitle({ services, workers }) {
  return [services?.[0], workers && `×${workers}`].filter(Boolean).join(" ");
}

const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

/** Return the name of the member to which a key leads; left and right go through all, zone by zone. */
function neighbour(places, name, { key, altKey, ctrlKey, metaKey }) {
  const from = places.get(name);
  if (!from || altKey || ctrlKey || metaKey || !(key in ARROWS || key === "Home" || key === "End")) return undefined;
  const cards = [...new Set([...places.values()].map(({ card }) => card))];
  const all = [...places.values()].sort((one, other) => cards.indexOf(one.card) - cards.indexOf(other.card) || one.y - other.y || one.x - other.x);
  if (!(key in ARROWS)) return all.at(key === "Home" ? 0 : -1).member.name;
  const [across, down] = ARROWS[key];
  if (across) return (all[all.indexOf(from) + across] ?? from).member.name;
  const distance = ({ x, y }) => Math.hypot(x - from.x, y - from.y);
  const ahead = all.filter(({ y }) => (y - from.y) * down > 1).sort((one, other) => distance(one) - distance(other));
  return (ahead[0] ?? from).member.name;
}

/** Lines from this peer's zone to each other one, with the median of the round trips to its members. */
function RoundTrips({ plan: { cards, sides }, home }) {
  const lines = cards.filter((card) => card !== home).flatMap((card) => {
    const times = card.members.filter(({ status, rtt }) => status === "alive" && rtt != null).map(({ rtt }) => rtt);
    const text = times.length ? milliseconds(times.sort((one, other) => one - other)[times.length >> 1]) : "";
    const [from, to] = [home, card].map(({ x, width }) => x + width / 2);
    if (sides[0].rows === 1 && Math.abs(card.y - home.y) < 1 && sides[card.side].rows === 1) {
      // The farther the zone, the higher the arc, so that no two cross.
      const reach = Math.abs(cards.indexOf(card) - cards.indexOf(home));
      const room = home.y - sides[0].y - (sides.length > 1 ? 22 : 8);
      const top = home.y - room * (1 - 0.45 / reach);
      const start = from + (Math.sign(to - from) * home.width * 0.3) / reach;
      const bend = Math.sign(to - from) * Math.min(40, Math.abs(to - start) / 2);
      const d = `M${start} ${home.y}Q${start} ${top} ${start + bend} ${top}H${to - bend}Q${to} ${top} ${to} ${card.y}`;
      return [{ card, d, text, x: reach > 1 ? to - bend * 1.6 : (start + to) / 2, y: top }];
    }
    if (card.side) return [];
    const [trunk, lane, homeLane] = [cards[0].x - 7, card.y - 8, home.y - 8];
    const d = `M${home.x + 10} ${home.y}V${homeLane}${lane === homeLane ? "" : `H${trunk}V${lane}`}H${card.x + 10}V${card.y}`;
    return [{ card, d, text, x: card.x + 40, y: lane, isFlat: true }];
  });
  return html`<g class="mesh-trips">
    ${lines.map(({ card, d }) => html`<path class=${card.side ? "cut" : ""} d=${d} />`)}
    ${lines.map(({ card, text, x, y, isFlat }) => {
      const [width, height] = [text.length * 6 + (isFlat ? 6 : 14), isFlat ? 12 : 18];
      return text && html`<g role="img" class=${isFlat ? "flat" : ""} aria-label=${`Round trip to ${card.zone || "the members without a zone"}: ${text}`}>
        <rect x=${x - width / 2} y=${y - height / 2} width=${width} height=${height} rx=${height / 2} />
        <text x=${x} y=${y + 3.5}>${text}</text>
      </g>`;
    })}
  </g>`;
}

/** The facts of the member under the pointer or the focus; it has its own state, so that the rest is not drawn again. */
function Facts({ point, places, radius }) {
  const { info, members } = useMesh();
  const [name, setName] = useState(undefined);
  const box = useRef(null);
  point.current = setName;
  const place = places.get(name);
  useLayoutEffect(() => {
    if (!place) return;
    const { style, offsetWidth, offsetHeight, previousElementSibling } = box.current;
    const { left, top } = previousElementSibling.getBoundingClientRect();
    const [x, y, away] = [left + place.x, top + place.y, radius + 10];
    style.left = `${Math.max(4, Math.min(x - offsetWidth / 2, document.documentElement.clientWidth - offsetWidth - 4))}px`;
    style.top = `${y - away - offsetHeight > 52 ? y - away - offsetHeight : y + away}px`;
  });
  if (!place) return null;
  const member = (!place.member.workers && members.find((each) => each.name === name)) || place.member;
  const { kind, text } = standing(member, info);
  const facts = [
    ["Runs", member.services?.join(", ")],
    ["Workers", member.workers],
    ["Zone", member.zone],
    ["Address", member.address],
    ["Instances", count(member.instances ?? 0)],
    ["Round trip", member.status === "alive" && member.rtt != null && milliseconds(member.rtt)],
    ["Path", hasFault(member) && fault(member)],
    ["Release", member.release],
  ];
  const age = member.status !== "alive" && member.since && ` for ${duration((Date.now() - Date.parse(member.since)) / 1000)}`;
  return html`<div class="mesh-facts" role="tooltip" ref=${box}>
    <strong><bdi>${titleOf(member)}</bdi>${name === info.name && " (this peer)"}</strong>
    <p data-kind=${kind}>${text}${age}</p>
    <dl>${facts.map(([term, value]) => value && html`<dt>${term}</dt><dd>${value}</dd>`)}</dl>
  </div>`;
}

function Legend({ members, info, news }) {
  const totals = {};
  for (const member of members) {
    const { state } = standing(member, info);
    totals[state] = (totals[state] ?? 0) + 1;
  }
  const faults = members.filter(hasFault).length;
  const sign = (drawn) => html`<svg viewBox="-7 -7 14 14" aria-hidden="true">${drawn}</svg>`;
  return html`<div class="mesh-legend">
    <span class="news" role="status">${news}</span>
    ${Object.values(STANDINGS).map(({ state, text }) => totals[state] && html`<span data-state=${state}>
      ${sign(html`<path d=${SHAPES[state]} transform="scale(6)" />`)}${count(totals[state])} ${state === "new" ? "not compared yet" : text}
    </span>`)}
    ${faults > 0 && html`<span>${sign(html`<circle class="mesh-fault ring" r="5.5" />`)}${count(faults)} faulty ${faults === 1 ? "path" : "paths"}</span>`}
    <span class="whose">
      ${sign(html`<g class="mesh-own"><circle r="5.5" /></g>`)}
      <span>View ${new Set(members.map(({ zone }) => zone)).size > 1 && "and round trips "}of <bdi>${shorten(info.name, 24)}</bdi></span>
    </span>
  </div>`;
}

function hasFault({ status, path }) {
  return status === "alive" && Boolean(path);
}

function fault({ path, path_way: way }) {
  return way ? `${path}, only ${way} it` : path;
}

/** Return a curved line between two places. */
function bow(from, to) {
  const lift = Math.min(36, Math.abs(to.x - from.x) / 3 + 8);
  return `M${from.x} ${from.y}Q${(from.x + to.x) / 2} ${(from.y + to.y) / 2 - lift} ${to.x} ${to.y}`;
}
