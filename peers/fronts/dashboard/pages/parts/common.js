// Parts that several views share.

import { html, useEffect, useLayoutEffect, useReducer, useState } from "../vendor/htm-preact.js";
import { mesh, subscribe } from "../state/mesh.js";

export { confirm } from "./actions.js";

// The reasons whose text refers to a field of the API.
const OWN_WORDS = { unverified: "some instances may be gone, since their peers cannot confirm them" };

/** Render the caller again whenever the mesh changes. */
export function useMesh() {
  const [, update] = useReducer((count) => count + 1, 0);
  useLayoutEffect(() => subscribe(update), []);
  return mesh;
}

/** Render the caller again each second, so that ages stay right. */
export function useClock(period = 1000) {
  const [now, setNow] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), period);
    return () => clearInterval(timer);
  }, [period]);
  return now;
}

const UNITS = [
  [86_400, "d"],
  [3600, "h"],
  [60, "min"],
  [1, "s"],
];

/** Return a duration in seconds with the largest unit that fits. */
export function duration(seconds) {
  const whole = Math.max(0, Math.floor(seconds));
  const [size, unit] = UNITS.find(([each]) => whole >= each) ?? UNITS.at(-1);
  return `${Math.floor(whole / size)} ${unit}`;
}

/** Return a round trip, given in seconds. */
export function milliseconds(seconds) {
  return `${(seconds * 1000).toFixed(seconds < 0.00995 ? 1 : 0)} ms`;
}

/** Return a time as `2026-12-24 18:05:09`, which readers in all countries understand. */
export function dated(at) {
  return new Date(at).toLocaleString("sv"); // Sweden writes it so
}

/** Return a time of day, with the date before it if that is not today. */
export function moment(at) {
  const [day, time] = dated(at).split(" ");
  return dated(Date.now()).startsWith(day) ? time : `${day} ${time}`;
}

/** A time as its age, with the exact time as its title. */
export function Age({ at, now }) {
  if (!at) return null;
  return html`<time datetime=${at} title=${dated(at)}
    >${duration((now - Date.parse(at)) / 1000)}</time
  >`;
}

export function Status({ value, kind = value }) {
  return html`<span class=${`status ${kind.toLowerCase()}`}>${value}</span>`;
}

/** How many instances are `UP` but get no calls; their rows say why. */
export function NoCalls({ count }) {
  return html`<${Status} kind="off" value=${`${count.toLocaleString("en")} ${count === 1 ? "gets" : "get"} no calls`} />`;
}

/** How many instances have each status, as a bar and in words. */
export function StatusBar({ service: { statuses, unverified } }) {
  const { UP: up = 0, ...others } = statuses;
  const parts = Object.entries({ UP: up - unverified, unverified, ...others }).filter(([, count]) => count);
  const said = parts.map(([status, count]) => `${count} ${status}`).join(", ");
  return html`<span class="bar" role="img" aria-label=${said} title=${said}>
    ${parts.map(([status, count]) => html`<span class=${status.toLowerCase()} style=${{ flex: count }} />`)}
  </span>`;
}

/** The reasons why answers may be out of date or incomplete, and since when. */
export function Reasons({ reasons, title }) {
  const { doubts } = useMesh();
  if (!reasons.length) return null;
  return html`<div class="notice">
    <strong>${title}</strong>
    <ul>
      ${reasons.map(({ code, text }) => html`<li>${OWN_WORDS[code] ?? text}${doubts[code] && ` (since ${moment(doubts[code])})`}</li>`)}
    </ul>
  </div>`;
}
