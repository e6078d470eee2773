// How one change spread.  Most take milliseconds, so its slider moves the clock from arrival to arrival.

import { html, useMemo, useState } from "../dashboard/vendor/htm-preact.js";
import { count, shorten } from "../dashboard/views/mesh_shapes.js";
import { Chart } from "./chart.js";
import { Picture } from "./picture.js";
import { duration, run } from "./run.js";

// The left end of the logarithmic axis, in seconds.
const MIN_DELAY = 0.0001;
const ENDINGS = {
  arrived: ({ took }) => `All running peers had it after ${took}.`,
  superseded: ({ took }) => `All running peers had it, or a newer value, after ${took}.`,
  lost: ({ delay }) => `Its owner stopped after ${duration(delay)}, before all peers had it.`,
  open: () => "It had not reached all peers when the run ended.",
};

export function Spread({ time, seek }) {
  const [chosen, choose] = useState(slowestChange);
  const options = useMemo(() => run.changes.map(option), []);
  const change = run.changes[chosen];
  const select = ({ target }) => {
    choose(Number(target.value));
    seek(run.changes[target.value].time);
  };
  return html`<section class="card" id="spread">
    <header>
      <h2>How a change spread</h2>
      ${run.changes.length < run.changeCount && html`<p class="quiet small caption">${run.changes.length} of ${count(run.changeCount)}</p>`}
      ${change && html`<select aria-label="Change" value=${chosen} onChange=${select}>${options}</select>`}
    </header>
    ${change
      ? html`<${Change} ...${{ change, time, seek }} />`
      : html`<p class="empty">${run.changeCount ? "No change was recorded in full." : "Not measured: no change had to spread."}</p>`}
  </section>`;
}

function slowestChange() {
  const delays = run.changes.map(({ delay }) => delay);
  return delays.indexOf(Math.max(...delays));
}

function option({ time, description, took }, index) {
  return html`<option value=${index}>${time.toFixed(1)} s: ${description} (${took})</option>`;
}

function Change({ change, time, seek }) {
  const chart = useMemo(() => spreadChart(change), [change]);
  const steps = useMemo(() => [...new Set([0, ...change.arrivals.map(([delay]) => delay)])], [change]);
  const owner = run.peers[change.peer];
  const hasPassed = (delay) => change.time + delay <= time;
  const received = new Set(change.arrivals.filter(([delay]) => hasPassed(delay)).map(([, peer]) => peer));
  const latest = change.arrivals.findLast(([delay]) => hasPassed(delay));
  const statusOf = (peer) => {
    if (!hasPassed(0)) return "not tracked";
    if (peer === owner || received.has(peer.index)) return "received";
    const hasStopped = peer.process.some(([at, status]) => change.time < at && at <= time && ["crashed", "left"].includes(status));
    const isAbandoned = change.outcome !== "open" && hasPassed(change.delay);
    return hasStopped || isAbandoned ? "not tracked" : "waiting";
  };
  const present = new Set(change.present);
  const peers = run.peers.filter((peer) => peer === owner || (peer.region === owner.region && present.has(peer.index)));
  const [left, right] = chart.range;
  const position = Math.min(1, (exponent(time - change.time) - left) / (right - left));
  const progress = hasPassed(0)
    ? `After ${duration(time - change.time)}: ${count(received.size)} of ${count(change.targets)} other peers.`
    : "Not made yet. Drag this slider to follow it.";
  return html`
    <div class="spread">
      <${Picture} sides=${[peers.map((peer) => ({ ...peer, status: statusOf(peer) }))]} own=${owner.index} ownLabel=${`Owner ${shorten(owner.name, 12)}`} />
      <${Chart} chart=${chart} readings=${[]}>${hasPassed(0) && html`<span class="playhead" style=${{ left: `${100 * position}%` }} />`}<//>
    </div>
    <div class="stepper small">
      <input type="range" aria-label="Arrivals" title="Step through the arrivals" max=${steps.length - 1} value=${Math.max(0, steps.findLastIndex(hasPassed))}
        onInput=${({ target }) => seek(change.time + steps[target.value])} />
      <p><b>${progress}</b> ${latest && route(latest)} ${ENDINGS[change.outcome](change)}</p>
    </div>
  `;
}

function route([, peer, sender, via]) {
  const how = via ? `from ${run.peers[sender].name}, by ${via}` : "by an unknown route";
  return `${run.peers[peer].name} got it ${how}.`;
}

function exponent(delay) {
  return Math.log10(Math.max(delay, MIN_DELAY));
}

function spreadChart({ arrivals, targets, delay: observed, outcome }) {
  const { curve } = run;
  const range = [exponent(0), Math.max(-2, exponent(observed), exponent(curve.x.at(-1) ?? 0)) + 0.4];
  const delays = [...new Set([0, ...arrivals.map(([delay]) => delay), observed, ...curve.x, 10 ** range[1]])].sort((one, other) => one - other);
  const knownUntil = ["lost", "open"].includes(outcome) ? observed : Infinity;
  const share = (at) => (at > knownUntil ? null : (100 * (arrivals.findLastIndex(([delay]) => delay <= at) + 1)) / targets);
  const lines = [{ name: "this change", values: delays.map(share), colour: "--accent" }];
  if (curve.x.length) {
    const values = delays.map((at) => 100 * curve.y[curve.x.findLastIndex((delay) => delay <= at)]);
    lines.push({ name: "all changes, among reachable peers", values, colour: "--off", dashed: true });
  }
  return { title: "% of peers", x: delays.map(exponent), range, stepsX: [1, 2, 3, 4], formatX: (power) => duration(10 ** power), max: 100, lines };
}
