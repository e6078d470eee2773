// The regions in the picture of the mesh: the own one, and a link to each other one with its round trip.
//
// A lost region has a broken line and a word as well as a colour.

import { html } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { duration, milliseconds } from "../parts/common.js";

/** Return the regions other than the peer's own. */
export function otherRegions({ regions = [] }) {
  return regions.filter(({ own }) => !own);
}

/** Return the state of a region as a word, and its kind of status. */
export function stateOf({ status, reasons }) {
  if (status !== "up") return { value: status, kind: "bad" };
  return reasons.length ? { value: "degraded", kind: "warn" } : { value: "up", kind: "good" };
}

export function RegionPicture({ info }) {
  const others = otherRegions(info);
  if (!others.length) return null;
  const own = info.regions.find((each) => each.own);
  return html`<div class="region-picture" role="group" aria-label="Regions">
    ${own && html`<a class="region own" href=${link("regions")}><strong>${own.name}</strong> <span class="quiet">here</span></a>`}
    <ul>
      ${others.map((region) => html`<${Link} key=${region.name} region=${region} />`)}
    </ul>
  </div>`;
}

function Link({ region }) {
  const { name, rtt, age, reasons } = region;
  const { value, kind } = stateOf(region);
  return html`<li class=${kind}>
    <span class="region-line" title="Round trip">${rtt != null && milliseconds(rtt)}</span>
    <a class="region" href=${link("regions", name)} title=${reasons[0]?.text}>
      <strong>${name}</strong> <span class="region-state">${value}</span>${" "}
      ${age != null && html`<span class="quiet">${age < 1 ? "current" : `${duration(age)} old`}</span>`}
    </a>
  </li>`;
}
