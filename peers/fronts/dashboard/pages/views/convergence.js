// How fast changes reached this peer in the last hour, and how many members agreed with it.

import { html, useEffect, useState } from "../vendor/htm-preact.js";
import { ask } from "../state/requests.js";

const PERIOD = 10_000;
const WIDTH = 600;
const HEIGHT = 120;

export function Convergence() {
  const [samples, setSamples] = useState(null);
  useEffect(() => {
    const look = () => ask("v1/convergence").then((found) => setSamples(found.samples), () => {});
    look();
    const timer = setInterval(look, PERIOD);
    return () => clearInterval(timer);
  }, []);
  if (!samples) return null;
  if (samples.length < 2) return html`<p class="quiet">The first figures will be here in a minute.</p>`;
  const times = samples.map((sample) => Date.parse(sample.at));
  const from = times[0];
  const span = Math.max(times.at(-1) - from, 1);
  const x = (time) => ((time - from) / span) * WIDTH;
  const delays = samples.map((sample) => sample.delay_p99).filter((delay) => delay !== null);
  const most = Math.max(0.01, ...delays);
  const step = WIDTH / Math.max(samples.length - 1, 1);
  return html`
    <svg class="chart" viewBox=${`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label=${say(samples)}>
      ${samples.map(
        (sample, place) =>
          (sample.degraded || sample.agreeing < sample.alive) &&
          html`<rect class="doubt" x=${x(times[place]) - step} y="0" width=${step} height=${HEIGHT} />`,
      )}
      ${[0.25, 0.5, 0.75].map((part) => html`<line class="grid-line" x1="0" x2=${WIDTH} y1=${part * HEIGHT} y2=${part * HEIGHT} />`)}
      ${["delay_p99", "delay_p50"].map(
        (field, place) => html`<path class=${`line ${place ? "" : "second"}`} d=${path(samples, field, (at) => x(at), most)} />`,
      )}
    </svg>
    <p class="quiet small">
      ${delays.length
        ? html`Delay of changes from other peers: <span class="half">half arrived within ${milliseconds(samples, "delay_p50")}</span>,
            ${" "}<span class="most">99 % within ${milliseconds(samples, "delay_p99")}</span>; the top is ${Math.round(most * 1000)} ms.`
        : "No other peer has registered anything in this time."}
      ${" "}In coloured periods, not all members agreed.
    </p>
  `;
}

function path(samples, field, x, most) {
  let drawn = "";
  let begins = true;
  for (const sample of samples) {
    const delay = sample[field];
    if (delay === null) {
      begins = true; // nothing changed in this time
      continue;
    }
    const y = HEIGHT - (delay / most) * (HEIGHT - 6) - 2;
    drawn += `${begins ? "M" : "L"}${x(Date.parse(sample.at)).toFixed(1)} ${y.toFixed(1)}`;
    if (begins) drawn += "h1"; // makes a single figure visible
    begins = false;
  }
  return drawn;
}

function milliseconds(samples, field) {
  const last = samples.map((sample) => sample[field]).filter((delay) => delay !== null).at(-1);
  return last === undefined ? "–" : `${(last * 1000).toFixed(last < 0.01 ? 1 : 0)} ms`;
}

function say(samples) {
  const doubtful = samples.filter((sample) => sample.degraded || sample.agreeing < sample.alive).length;
  const delay = milliseconds(samples, "delay_p50");
  return `${delay === "–" ? "There were no changes" : `Changes arrived after ${delay} (median)`}; in ${doubtful} of ${samples.length} periods not all members agreed.`;
}
