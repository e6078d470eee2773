// How many members were in sync with this peer in the last hour, and how fast changes reached it.

import { html, useMemo } from "../vendor/htm-preact.js";
import { useMesh } from "../parts/common.js";
import { TimeChart } from "../parts/chart.js";
import { usePolled } from "../state/polled.js";

// In milliseconds: how often the peer takes a sample.
const PERIOD = 10_000;

export function Convergence({ height = 150 }) {
  const { info, members } = useMesh();
  const taken = usePolled("v1/convergence", PERIOD)?.samples;
  // Until a new peer has taken its first sample, the chart shows the present.
  const present = taken?.length === 0 && members;
  const { times, agreement, delays } = useMemo(() => linesOf(present ? [sampleOf(members, info)] : (taken ?? [])), [taken, present]);
  const loading = !taken && "Loading …";
  return html`<div class="charts">
    <${TimeChart} label="Members" counts times=${times} series=${agreement} height=${height} empty=${loading || undefined} />
    <${TimeChart}
      label="Sync delay"
      unit="ms"
      times=${times}
      series=${delays}
      height=${height}
      empty=${loading || (present ? "The first values come within ten seconds." : "No change has arrived from another member.")}
    />
  </div>`;
}

function sampleOf(members, { name, root }) {
  const others = members.filter((each) => each.name !== name && ["alive", "suspect"].includes(each.status));
  const agreeing = others.filter((each) => (each.root ?? root) === root);
  return { at: Date.now(), alive: 1 + others.length, agreeing: 1 + agreeing.length, delay_p50: null, delay_p99: null };
}

function linesOf(all) {
  // If the peer's clock was set back, the samples from its future cannot be drawn.
  const stamps = all.map(({ at }) => new Date(at).getTime());
  const first = Math.max(0, stamps.findLastIndex((at, place) => at <= stamps[place - 1]));
  const samples = all.slice(first);
  const counted = (field) => samples.map((sample) => sample[field]);
  const timed = (field) => counted(field).map((seconds) => (seconds === null ? null : seconds * 1000));
  return {
    times: stamps.slice(first),
    agreement: [
      { name: "in sync", values: counted("agreeing"), colour: "--good", filled: true },
      { name: "alive", values: counted("alive"), colour: "--off", dashed: true },
    ],
    delays: [
      { name: "median", values: timed("delay_p50"), colour: "--accent" },
      { name: "99 %", values: timed("delay_p99"), colour: "--off", dashed: true },
    ],
  };
}
