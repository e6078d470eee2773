// The parts of the mesh picture that need no live peer.  The simulator's replay uses them too.

import { html, useLayoutEffect, useState } from "../vendor/htm-preact.js";

// With a radius of 1.
const HEXAGON = "M0-1L.87-.5V.5L0 1L-.87.5V-.5Z";
const CROSS = "M-.5-.85L0-.35L.5-.85L.85-.5L.35 0L.85.5L.5.85L0 .35L-.5.85L-.85.5L-.35 0L-.85-.5Z";
export const SHAPES = {
  synced: HEXAGON,
  new: HEXAGON,
  behind: "M0-1.05L1.05 0L0 1.05L-1.05 0Z",
  suspect: "M0-.95L1 .8H-1Z",
  dead: CROSS,
  gone: CROSS,
  maintenance: "M-.75-.75H.75V.75H-.75Z",
  left: "M-.7 0a.7.7 0 1 0 1.4 0a.7.7 0 1 0-1.4 0",
};

export function useSize(element) {
  const [size, setSize] = useState(null);
  useLayoutEffect(() => {
    const measure = () => setSize({ width: element.current.clientWidth, height: element.current.clientHeight });
    const observer = new ResizeObserver(() => requestAnimationFrame(() => element.current && measure()));
    observer.observe(element.current);
    measure();
    return () => observer.disconnect();
  }, []);
  return size;
}

export function Zone({ card: { x, y, width, height, zone, members, side }, isOnly }) {
  const total = width < 84 ? "" : count(sizeOf(members));
  const name = zone || (isOnly ? "" : "no zone");
  const isSmall = width < 130;
  return html`<g class=${`mesh-zone ${side ? "beyond" : ""} ${isSmall ? "narrow" : ""}`}>
    <rect x=${x} y=${y} width=${width} height=${height} rx="8" />
    <text class="name" x=${x + (isSmall ? 6 : 10)} y=${y + (isSmall ? 13 : 17)}>
      <title>${name}</title>${shorten(name, (width - (isSmall ? 10 : 24) - total.length * 7) / (isSmall ? 5.4 : 7.4))}
    </text>
    <text class="total" x=${x + width - (isSmall ? 6 : 10)} y=${y + (isSmall ? 13 : 17)}>${total}</text>
  </g>`;
}

/** The two sides of a partition, and the crack between them. */
export function Rift({ sides: [near, far], cards }) {
  const isStacked = near.x === far.x;
  const [middle, length] = isStacked ? [(near.height + far.y) / 2, far.width] : [(near.width + far.x) / 2, far.height];
  const steps = Math.round(length / 20);
  const crack = Array.from({ length: steps + 1 }, (_, step) => {
    const point = [middle + [-6, 5, -3, 7, -7, 3][step % 6], (length * step) / steps];
    return isStacked ? point.reverse() : point;
  }).join(" ");
  const [right, bottom] = [far.x + far.width, far.y + far.height];
  const total = (side) => count(sizeOf(cards.flatMap((card) => (card.side === side ? card.members : []))));
  return html`<g class="mesh-rift">
    <polygon points=${`${crack} ${right},${bottom} ${isStacked ? `0,${bottom}` : `${right},0`}`} />
    <polyline points=${crack} />
    <text x=${near.x + 8} y=${near.y + 16}>This side: ${total(0)}</text>
    <text class="beyond" x=${far.x + 8} y=${far.y + 16}>Partition: ${total(1)} cut off</text>
  </g>`;
}

/** Return the number of members behind these marks; that of a web server stands for several. */
function sizeOf(marks) {
  return marks.reduce((sum, { size = 1 }) => sum + size, 0);
}

export function count(number) {
  return number.toLocaleString("en");
}

/** Cut out the middle of a long name: names of hosts mostly differ at their ends. */
export function shorten(name, room) {
  const [letters, most] = [[...name], Math.max(3, Math.floor(room))];
  if (letters.length <= most) return name;
  const head = Math.floor((most - 1) / 2);
  return `${letters.slice(0, head).join("")}…${letters.slice(head + 1 - most).join("")}`;
}
