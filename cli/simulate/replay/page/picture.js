// Draws peers in the dashboard's layout, with a legend.

import { html, useMemo, useRef } from "../dashboard/vendor/htm-preact.js";
import { arrange, NAMED } from "../dashboard/views/mesh_layout.js";
import { count, Rift, SHAPES, shorten, useSize, Zone } from "../dashboard/views/mesh_shapes.js";

// The dashboard's shape and colour for each status, in the order of the legend.
const STATES = {
  running: "synced",
  alive: "synced",
  received: "synced",
  waiting: "behind",
  suspect: "suspect",
  paused: "maintenance",
  crashed: "dead",
  dead: "dead",
  left: "left",
  unknown: "left",
  "in another region": "left",
  "not tracked": "left",
  "without a peer": "left",
};
const MAX_GLIDING = 300;
// A link reaches each peer of a group up to this size, and one peer of a larger group.
const MAX_BRANCHES = 8;
const MAX_DESCRIBED = 3;

/**
 * `sides` are one or two lists of peers, each with a `status` and perhaps `instanceCounts` and the `codes` of its reasons.
 * `own` is the index of the circled peer.
 * `faults` are drawn as rings around their peers, and as links between their groups.
 */
export function Picture({ sides, own, ownLabel, faults = [], onPick }) {
  const stage = useRef(null);
  const size = useSize(stage);
  const peers = sides.flat();
  // Most frames change nothing, and thousands of peers take long to draw.
  const looks = sides.map((side) => side.map(({ index, zone, status, instanceCounts, codes }) => [index, zone, status, instanceCounts, codes])).join("|");
  const drawing = useMemo(() => {
    if (!(size?.width > 120 && peers.length)) return null;
    return html`<${Drawing} plan=${arrange(sides, size.width, size.height)} width=${size.width} ...${{ own, faults, onPick }} />`;
  }, [looks, size, own, faults.map(({ groups, one_way }) => [groups, one_way]).join("|")]);
  const degraded = peers.filter(({ codes }) => codes?.length);
  const allCodes = [...new Set(degraded.flatMap(({ codes }) => codes))].sort();
  const icon = (shape) => html`<svg viewBox="-7 -7 14 14" aria-hidden="true">${shape}</svg>`;
  return html`<div class="mesh-picture">
    <div class="mesh-stage" ref=${stage}>${drawing}</div>
    <div class="mesh-legend">
      ${Object.entries(STATES).map(([status, state]) => {
        const total = peers.filter((peer) => peer.status === status).length;
        return total > 0 && html`<span data-state=${state}>${icon(html`<path d=${SHAPES[state]} transform="scale(6)" />`)}${count(total)} ${status}</span>`;
      })}
      ${degraded.length > 0 && html`<span class="degraded-count">${icon(degradedSign(0, 0, 6))}${count(degraded.length)} degraded: ${allCodes.join(", ")}</span>`}
      ${peers.some(({ instanceCounts }) => instanceCounts?.length) && html`<span>${icon(html`<circle class="has-instances" r="3.5" />`)}runs instances</span>`}
      ${faults.length > 0 && html`<span>${icon(html`<circle class="mesh-fault ring" r="5.5" />`)}faulty host or link</span>`}
      ${faults.filter(({ groups }) => groups.length > 1).slice(0, MAX_DESCRIBED).map(({ one_way, description }) => html`<span class="link-description">
        ${icon(html`<path class="direction" d=${one_way ? "M-7-1H1V-4L7 0L1 4V1H-7Z" : "M-7-1H7V1H-7Z"} />`)}<bdi>${description}</bdi>
      </span>`)}
      ${own !== undefined && html`<span class="whose">${icon(html`<g class="mesh-own"><circle r="5.5" /></g>`)}${ownLabel}</span>`}
    </div>
  </div>`;
}

function Drawing({ plan: { pitch, cards, sides, height }, width, own, faults, onPick }) {
  const isNamed = pitch >= NAMED;
  const radius = isNamed ? Math.min(pitch * 0.27, 30) : Math.min(13, pitch * 0.42);
  const placed = cards.flatMap((card) => card.members.map((peer) => ({ ...peer, ...card.cellOf(peer.name) })));
  // Elements that keep their order glide to their new cells.
  placed.sort((one, other) => one.index - other.index);
  const faulty = new Set(faults.flatMap(({ groups }) => groups.flat()));
  const ends = (group) => branchesOf(placed.filter(({ index }) => group.includes(index)));
  const links = faults.flatMap((fault) => fault.groups.slice(1).map((group, before) => ({ fault, from: ends(fault.groups[before]), to: ends(group) })));
  return html`<svg width=${width} height=${height} class=${placed.length <= MAX_GLIDING ? "gliding" : ""} role="img" aria-label="The peers by zone; the legend counts them.">
    <g>${sides.length > 1 && html`<${Rift} sides=${sides} cards=${cards} />`}</g>
    <g>${cards.map((card) => html`<${Zone} card=${card} isOnly=${cards.every(({ zone }) => !zone)} />`)}</g>
    <g>
      ${placed.map(({ index, name, status, instanceCounts = [], codes = [], x, y }) => html`<g key=${index} class="mesh-member" data-member=${name} data-state=${STATES[status]}
        style=${{ transform: `translate(${x}px, ${isNamed ? y - 6 : y}px)` }} onClick=${() => onPick?.(index)}>
        <title>${name}: ${status}${codes.length > 0 && `; degraded: ${codes.join(", ")}`}${instanceCounts.length > 0 && `; runs ${instanceCounts.map(([service, total]) => `${total} of ${service}`).join(", ")}`}</title>
        <circle r=${radius * 1.2} />
        <path d=${SHAPES[STATES[status]]} transform=${`scale(${radius})`} />
        ${faulty.has(index) && html`<circle class="mesh-fault ring" r=${radius * 1.2 + 2} />`}
        ${index === own && html`<g class="mesh-own"><circle r=${Math.max(7, radius * 1.12 + 2)} /></g>`}
        ${isNamed && html`<text class="mesh-name" y=${radius * 1.2 + 12}>${shorten(name, pitch / 6.2)}</text>`}
        ${instanceCounts.length > 0 && html`<circle class="has-instances" cx=${radius} cy=${-radius} r=${Math.max(2, radius / 4)} />`}
        ${codes.length > 0 && degradedSign(-radius * 0.85, -radius * 0.85, Math.max(3, radius * 0.42))}
      </g>`)}
    </g>
    <g>${links.map((link, number) => html`<${Link} ...${link} lift=${22 * (number % 3)} gap=${radius * 1.2 + 4} />`)}</g>
  </svg>`;
}

function degradedSign(x, y, size) {
  return html`<polygon class="degraded" points="0,-1 1.1,0.9 -1.1,0.9" transform=${`translate(${x} ${y}) scale(${size})`} />`;
}

/** Return the places of the peers that a link reaches in a group. */
function branchesOf(members) {
  if (members.length <= MAX_BRANCHES) return members;
  const top = Math.min(...members.map(({ y }) => y));
  const row = members.filter(({ y }) => y === top);
  return [row[row.length >> 1]];
}

/** A trunk above two groups, with branches from each of its ends to one of them; they end `gap` above a peer's centre. */
function Link({ from, to, fault, lift, gap }) {
  if (!from.length || !to.length) return null;
  const middle = (places) => places.reduce((sum, { x }) => sum + x, 0) / places.length;
  const x = (middle(from) + middle(to)) / 2;
  const y = Math.max(12, Math.min(...[...from, ...to].map((place) => place.y)) - gap - 30 - lift);
  const forward = middle(to) < middle(from) ? -1 : 1;
  const branch = (side) => (place) => `M${x} ${y}h${side * 26}C${x + side * 60} ${y} ${place.x} ${y} ${place.x} ${place.y - gap}`;
  return html`<g class="faulty-link">
    <title>${fault.description}</title>
    <path class="mesh-fault near-side" d=${from.map(branch(-forward)).join("")} />
    <path class="mesh-fault" d=${to.map(branch(forward)).join("")} />
    ${fault.one_way && html`<path class="direction" d=${`M${x + forward * 13} ${y - 7}l${forward * 14} 7l${-forward * 14} 7Z`} />`}
    ${fault.one_way && to.map((place) => html`<path class="direction" d=${`M${place.x - 5} ${place.y - gap - 9}l5 10l5-10Z`} />`)}
    <circle cx=${x} cy=${y} r="9" /><text x=${x} y=${y + 4}>!</text>
  </g>`;
}
