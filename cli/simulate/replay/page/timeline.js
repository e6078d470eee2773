// The report's samples over time: faults, convergence, and what callers got.

import { html, useMemo } from "../dashboard/vendor/htm-preact.js";
import { count } from "../dashboard/views/mesh_shapes.js";
import { Chart, MARGIN } from "./chart.js";
import { percentOfRun, run, sampleAt } from "./run.js";

const { series } = run;
const TIME_AXIS = { x: series.seconds, range: [0, run.duration], formatX: (at) => `${at} s` };
const CHARTS = [
  {
    ...TIME_AXIS,
    title: "Registry",
    lines: [
      { name: "pending changes", values: series.pending, colour: "--accent" },
      { name: "different digests", values: series.roots, colour: "--off", dashed: true },
    ],
  },
  {
    ...TIME_AXIS,
    title: "Entries in member lists",
    lines: [
      { name: "dead", values: series.dead, colour: "--bad" },
      { name: "suspect", values: series.suspect, colour: "--warn", dashed: true },
    ],
  },
];
// In the order of a band's layers.
const OUTCOMES = { first: "reached", remote: "in another region", retried: "on a retry", unreached: "failed" };
const LEGEND = Object.entries(OUTCOMES).filter((_, layer) => run.bands.some(({ layers }) => layers.some((shares) => shares[layer])));
const ALL_SPANS = run.lanes.flatMap(({ spans }) => spans);
const ALIGNED = { marginLeft: MARGIN.left, marginRight: MARGIN.right };

export function Convergence({ time, seek }) {
  const sample = sampleAt(time);
  return html`<section class="card" id="convergence">
    <header><h2>Faults and convergence</h2></header>
    <div style=${ALIGNED}>
      ${run.lanes.map(({ label, spans }) => html`<div class="lane">
        <p class="small" title=${label}>${label}</p>
        <${Track} ...${{ time, seek }}><${Faults} spans=${spans} /><//>
      </div>`)}
      ${!run.lanes.length && html`<p class="quiet small">The scenario has no timed faults.</p>`}
    </div>
    ${CHARTS.map((chart) => html`<${Chart} chart=${chart} readings=${chart.lines.map(({ values }) => count(values[sample]))}>
      <${Track} ...${{ time, seek }}><${Faults} /><//>
    <//>`)}
  </section>`;
}

export function Faults({ spans = ALL_SPANS }) {
  const mark = ([from, until]) => html`<span class="fault" style=${{ left: percentOfRun(from), width: percentOfRun((until ?? from) - from) }} />`;
  return useMemo(() => spans.map(mark), [spans]);
}

/** A time axis with the playhead; clicking or dragging seeks. */
function Track({ time, seek, children }) {
  const point = ({ buttons, clientX, currentTarget }) => {
    if (buttons !== 1) return;
    const { left, width } = currentTarget.getBoundingClientRect();
    seek(((clientX - left) / width) * run.duration);
  };
  return html`<div class="track" onMouseDown=${point} onMouseMove=${point}>${children}<span class="playhead" style=${{ left: percentOfRun(time) }} /></div>`;
}

export function Calls({ time, seek }) {
  if (!run.bands.length) {
    return html`<section class="card" id="calls">
      <h2>What callers got</h2>
      <p class="empty">Not measured: no calls were made. Add a <code>[[caller]]</code> to the scenario.</p>
    </section>`;
  }
  const soFar = (counts) => counts.slice(0, sampleAt(time) + 1).reduce((sum, calls) => sum + calls, 0);
  const [first, retried, failed] = [run.calls.first, run.calls.retried, run.calls.unreached].map(soFar);
  return html`<section class="card" id="calls">
    <header>
      <h2>What callers got</h2>
      <p class="small totals">So far <b>${count(first + retried + failed)}</b> made, <b>${count(failed)}</b> failed, <b>${count(retried)}</b> succeeded on a retry</p>
    </header>
    <div class="bands small" style=${ALIGNED} tabindex="0" role="group" aria-label="Calls by service and zone">
      ${run.bands.map((band) => html`<div class="band">
        <p><bdi>${band.service}</bdi>${band.zone && html`<span class="quiet"> from <bdi>${band.zone}</bdi></span>`}</p>
        <p class=${band.failed ? "failed" : "quiet"}>${band.result}</p>
        <${Track} ...${{ time, seek }}><${Band} layers=${band.layers} /><//>
        ${band.cause && html`<p class="quiet cause" title=${band.cause}>${band.cause}</p>`}
      </div>`)}
    </div>
    <div class="mesh-legend">
      ${LEGEND.map(([outcome, text]) => html`<span><i class=${`swatch ${outcome}`} />${text}</span>`)}
      <span><i class="swatch" />no calls</span>
      <span class="whose">${run.bands.length < run.bandCount ? `The worst ${run.bands.length} of ${count(run.bandCount)}` : "Worst first"}</span>
    </div>
  </section>`;
}

/** The stacked shares of each sample, which covers the time since the previous one. */
function Band({ layers }) {
  return useMemo(() => {
    const edges = [0, ...series.seconds.slice(0, -1), run.duration];
    const outline = (layer) => layers.map((shares, sample) => {
      const below = shares.slice(0, layer).reduce((sum, share) => sum + share, 0);
      return shares[layer] ? `M${edges[sample]} ${1 - below}H${edges[sample + 1]}v${-shares[layer]}H${edges[sample]}Z` : "";
    });
    return html`<svg viewBox=${`0 0 ${run.duration} 1`} preserveAspectRatio="none" aria-hidden="true">
      ${Object.keys(OUTCOMES).map((outcome, layer) => html`<path class=${outcome} d=${outline(layer).join("")} />`)}
    </svg>`;
  }, [layers]);
}
