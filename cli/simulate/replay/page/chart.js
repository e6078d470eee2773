// A step chart by uPlot.  It is drawn once; children such as the playhead lie over its plot area.

import { html, useLayoutEffect, useRef } from "../dashboard/vendor/htm-preact.js";
import { useSize } from "../dashboard/views/mesh_shapes.js";

// The margins of the plot area, in pixels.
export const MARGIN = { top: 6, right: 18, bottom: 20, left: 48 };
const WHOLE_STEPS = [0, 1, 2, 3, 4, 5, 6, 7].flatMap((power) => [1, 2, 5].map((step) => step * 10 ** power));
const compact = new Intl.NumberFormat("en", { notation: "compact" });

/**
 * `chart` is `{title, x, range, formatX, stepsX, max, lines}`; a new object redraws it.
 * Each line is `{name, values, colour, dashed}`, and `readings` has their current values.
 */
export function Chart({ chart, readings, children }) {
  const box = useRef(null);
  const size = useSize(box);
  useLayoutEffect(() => {
    if (!size) return undefined;
    const plot = new window.uPlot({ ...size, ...options(chart) }, [chart.x, ...chart.lines.map(({ values }) => values)], box.current);
    return () => plot.destroy();
  }, [chart, size, document.documentElement.dataset.theme]);
  return html`<figure class="time-chart">
    <figcaption>
      <strong>${chart.title}</strong>
      ${chart.lines.map(({ name, colour, dashed }, line) => html`<span class="entry">
        <span class=${dashed ? "key dashed" : "key"} style=${{ color: `var(${colour})` }} />${name} <b>${readings[line]}</b>
      </span>`)}
    </figcaption>
    <div class="plot">
      <div class="canvas" ref=${box} />
      <div class="overlay" style=${MARGIN}>${children}</div>
    </div>
  </figure>`;
}

function options({ range, formatX, stepsX, max, lines }) {
  const paint = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
  const axis = { stroke: paint("--quiet"), font: "11px system-ui, sans-serif", grid: { stroke: paint("--line"), width: 1 }, ticks: { show: false }, gap: 4 };
  return {
    padding: [MARGIN.top, MARGIN.right, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: { x: { time: false, range }, y: { range: (_plot, _min, peak) => [0, (max ?? Math.max(peak, 1)) * 1.06] } },
    axes: [
      { ...axis, size: MARGIN.bottom, space: 52, incrs: stepsX, values: (_, marks) => marks.map(formatX) },
      { ...axis, size: MARGIN.left, space: 18, incrs: WHOLE_STEPS, values: (_, marks) => marks.map(compact.format) },
    ],
    series: [
      {},
      ...lines.map(({ colour, dashed }) => ({
        stroke: paint(colour),
        fill: dashed ? undefined : `color-mix(in srgb, ${paint(colour)} 14%, transparent)`,
        width: dashed ? 1.25 : 2,
        dash: dashed ? [3, 3] : undefined,
        paths: window.uPlot.paths.stepped({ align: 1 }),
        points: { show: false },
      })),
    ],
  };
}
