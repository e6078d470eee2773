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

/**
 * `sides` are one or two lists of peers, each with a `status` and perhaps `instanceCounts`.  `own` is the index of the circled peer.
 * `faults` are drawn as rings around their peers, and as links between their groups.
 */
export function Picture({ sides, own, ownLabel, faults = [], onPick }) {
  const stage = useRef(null);
  const size = useSize(stage);
  const peers = sides.flat();
  // Most frames change nothing, and thousands of peers take long to draw.
  const looks = sides.map((side) => side.map(({ index, zone, status, instanceCounts }) => [index, zone, status, instanceCounts])).join("|");
  const drawing = useMemo(() => {
    if (!(size?.width > 120 && peers.length)) return null;
    return html`<${Drawing} plan=${arrange(sides, size.width, size.height)} width=${size.width} ...${{ own, faults, onPick }} />`;
  }, [looks, size, own, faults.map(({ groups }) => groups).join("|")]);
  const icon = (shape) => html`<svg viewBox="-7 -7 14 14" aria-hidden="true">${shape}</svg>`;
  return html`<div class="mesh-picture">
    <div class="mesh-stage" ref=${stage}>${drawing}</div>
    <div class="mesh-legend">
      ${Object.entries(STATES).map(([status, state]) => {
        const total = peers.filter((peer) => peer.status === status).length;
        return total > 0 && html`<span data-state=${state}>${icon(html`<path d=${SHAPES[state]} transform="scale(6)" />`)}${count(total)} ${status}</span>`;
      })}
      ${peers.some(({ instanceCounts }) => instanceCounts?.length) && html`<span>${icon(html`<circle class="has-instances" r="3.5" />`)}runs instances</span>`}
      ${faults.length > 0 && html`<span>${icon(html`<circle class="mesh-fault ring" r="5.5" />`)}faulty host or link</span>`}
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
  return html`<svg width=${width} height=${height} class=${placed.length <= MAX_GLIDING ? "gliding" : ""} role="img" aria-label="The peers by zone; the legend counts them.">
    <g>${sides.length > 1 && html`<${Rift} sides=${sides} cards=${cards} />`}</g>
    <g>${cards.map((card) => html`<${Zone} card=${card} isOnly=${cards.every(({ zone }) => !zone)} />`)}</g>
    <g>
      ${placed.map(({ index, name, status, instanceCounts = [], x, y }) => html`<g key=${index} class="mesh-member" data-member=${name} data-state=${STATES[status]}
        style=${{ transform: `translate(${x}px, ${isNamed ? y - 6 : y}px)` }} onClick=${() => onPick?.(index)}>
        <title>${name}: ${status}${instanceCounts.length > 0 && `; runs ${instanceCounts.map(([service, total]) => `${total} of ${service}`).join(", ")}`}</title>
        <circle r=${radius * 1.2} />
        <path d=${SHAPES[STATES[status]]} transform=${`scale(${radius})`} />
        ${faulty.has(index) && html`<circle class="mesh-fault ring" r=${radius * 1.2 + 2} />`}
        ${index === own && html`<g class="mesh-own"><circle r=${Math.max(7, radius * 1.12 + 2)} /></g>`}
        ${isNamed && html`<text class="mesh-name" y=${radius * 1.2 + 12}>${shorten(name, pitch / 6.2)}</text>`}
        ${instanceCounts.length > 0 && html`<circle class="has-instances" cx=${radius} cy=${-radius} r=${Math.max(2, radius / 4)} />`}
      </g>`)}
    </g>
    <g>${faults.flatMap(({ groups, description }) => groups.slice(1).map((group, before) => link(placed, [groups[before], group], description)))}</g>
  </svg>`;
}

/** Return an arc between the topmost peers of two groups. */
function link(placed, groups, description) {
  const [from, to] = groups.map((group) => {
    const members = placed.filter(({ index }) => group.includes(index));
    const top = Math.min(...members.map(({ y }) => y));
    const row = members.filter(({ y }) => y === top);
    return row[row.length >> 1];
  });
  if (!from || !to) return null;
  const [x, y] = [(from.x + to.x) / 2, Math.max(12, Math.min(from.y, to.y) - 70)];
  return html`<g class="faulty-link">
    <title>${description}</title>
    <path class="mesh-fault" d=${`M${from.x} ${from.y}Q${from.x} ${y} ${x} ${y}Q${to.x} ${y} ${to.x} ${to.y}`} />
    <circle cx=${x} cy=${y} r="9" /><text x=${x} y=${y + 4}>!</text>
  </g>`;
}
