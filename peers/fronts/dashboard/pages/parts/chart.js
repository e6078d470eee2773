// A chart of values over time, drawn by uPlot.
//
// The library is loaded with the first chart, so that no screen waits for it.  A canvas says nothing
// to a screen reader: the legend is text, a sentence describes the lines, and the arrow keys do what
// the pointer does.

import { html, useEffect, useRef, useState } from "../vendor/htm-preact.js";
import { dated, moment } from "./common.js";

const COLOURS = ["--accent", "--warn", "--off"];
// In pixels: the legend's part of a chart's height.
const LEGEND = 22;
// In milliseconds: the shortest time that a chart shows, and the distances of its marks.
const SHORTEST = 60_000;
const TIME_STEPS = [5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 21_600, 86_400].map((seconds) => seconds * 1000);
const WHOLE_STEPS = [1, 10, 100, 1000, 10_000, 100_000].flatMap((power) => [power, 2 * power, 5 * power]);
const FONT = "11px system-ui, sans-serif";

let library;

/** Load uPlot, once. */
export function loadLibrary() {
  library ??= Promise.all([
    add("script", { src: new URL("../vendor/uPlot.iife.min.js", import.meta.url) }),
    add("link", { rel: "stylesheet", href: new URL("../vendor/uPlot.min.css", import.meta.url) }),
  ]).catch(() => (library = undefined)); // the next values try again
  return library;
}

function add(tag, fields) {
  return new Promise((onload, onerror) =>
    document.head.append(Object.assign(document.createElement(tag), fields, { onload, onerror })),
  );
}

/** Return a value as people write it; milliseconds become seconds where these are shorter. */
export function amount(value, unit) {
  if (value === null || value === undefined) return "–";
  if (unit === "ms" && value >= 1000) return amount(value / 1000, "s");
  const number = value.toLocaleString("en", { maximumFractionDigits: value < 1 ? 2 : value < 10 ? 1 : 0 });
  return unit ? `${number} ${unit}` : number;
}

/**
 * `times` are milliseconds, the latest last; `height` includes the legend.
 *
 * Each of `series` is `{name, values, colour, dashed, filled}`; a value may be null, and a colour is the name
 * of a variable of the style sheet.  `unit` is written behind each value.  With `counts` the values are whole
 * numbers of what `label` names, and each lasts until the next one.  `empty` is shown while there is no value.
 */
export function TimeChart({ label, unit = "", times, series, height = 160, counts = false, empty = "No values yet." }) {
  const box = useRef(null);
  const plot = useRef(null);
  const [pointed, setPointed] = useState(null);
  const [isLoaded, setLoaded] = useState(Boolean(window.uPlot));
  const lines = series.map((each, place) => ({ colour: COLOURS[place % COLOURS.length], ...each }));
  const data = [times, ...lines.map(({ values }) => values)];

  useEffect(() => void (isLoaded || loadLibrary().then(() => setLoaded(Boolean(window.uPlot)))), [times]);
  useEffect(() => {
    if (!isLoaded) return undefined;
    const size = () => ({ width: box.current.clientWidth, height: height - LEGEND });
    const made = new window.uPlot({ ...size(), ...options(lines, unit, counts, setPointed) }, data, box.current);
    plot.current = made;
    const sizes = new ResizeObserver(() => box.current && made.setSize(size()));
    sizes.observe(box.current);
    const themes = new MutationObserver(() => made.redraw());
    themes.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    return () => {
      sizes.disconnect();
      themes.disconnect();
      made.destroy();
    };
  }, [isLoaded, height, unit, lines.map(({ name }) => name).join()]);
  useEffect(() => plot.current?.setData(data), data);

  const hasValue = (_, place) => lines.some(({ values }) => values[place] !== null);
  const latest = times.findLastIndex(hasValue);
  const shown = pointed !== null && pointed < times.length ? pointed : latest;
  const point = (place) => plot.current?.setCursor({ left: place === null ? -10 : plot.current.valToPos(times[place], "x"), top: 1 });
  const step = (event) => {
    const place = { ArrowLeft: shown - 1, ArrowRight: shown + 1, Home: 0, End: times.length - 1 }[event.key];
    if (place === undefined || latest < 0) return;
    event.preventDefault();
    point(Math.max(0, Math.min(times.length - 1, place)));
  };
  const [isFocused, setFocused] = useState(false);
  const leave = () => {
    setFocused(false);
    point(null);
  };
  return html`<figure class="time-chart">
    <figcaption aria-live=${isFocused ? "polite" : "off"} aria-atomic="true">
      <strong>${label}</strong>
      ${lines.map(
        ({ name, values, colour, dashed }) =>
          html`<span class="entry"
            ><span class=${`key ${dashed ? "dashed" : ""}`} style=${{ color: `var(${colour})` }} />${name}${" "}
            <b>${amount(values[shown], unit)}</b></span
          >`,
      )}
      ${latest >= 0 && html`<span class="when">${moment(times[shown])}</span>`}
    </figcaption>
    <div
      class="plot"
      style=${{ height: `${height - LEGEND}px` }}
      role="img"
      aria-label=${`${label}. ${latest < 0 ? empty : describe(times, lines, unit)}`}
      tabindex="0"
      onKeyDown=${step}
      onFocus=${() => setFocused(true)}
      onBlur=${leave}
    >
      <div class="canvas" ref=${box} />
      ${latest < 0 && html`<p class="quiet small">${empty}</p>`}
    </div>
  </figure>`;
}

function describe(times, lines, unit) {
  const said = lines.map(({ name, values }) => {
    const known = values.filter((value) => value !== null);
    const [last, least, most] = [known.at(-1), Math.min(...known), Math.max(...known)].map((value) => amount(value, unit));
    if (!known.length) return `${name}: no values.`;
    return least === most ? `${name}: always ${last}.` : `${name}: between ${least} and ${most}, last ${last}.`;
  });
  return `From ${moment(times[0])} to ${moment(times.at(-1))}. ${said.join(" ")} Use the arrow keys to read values.`;
}

/** Return a function, so that each drawing takes the colour of the present theme. */
function paint(name, opacity = 1) {
  return () => {
    const colour = getComputedStyle(document.documentElement).getPropertyValue(name).trim();
    return opacity === 1 ? colour : `color-mix(in srgb, ${colour} ${opacity * 100}%, transparent)`;
  };
}

function options(lines, unit, counts, setPointed) {
  const { uPlot } = window;
  const rule = { stroke: paint("--line"), width: 1 };
  const axis = { stroke: paint("--quiet"), font: FONT, grid: rule, ticks: { ...rule, size: 3 }, gap: 3 };
  const span = (from, to) => [Math.min(from ?? Infinity, (to ?? Date.now()) - SHORTEST), to ?? Date.now()];
  return {
    ms: 1,
    padding: [8, 22, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false, setScale: false } },
    hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? null)] },
    scales: {
      // Not the range that uPlot proposes: it makes a single value a thousand days long.
      x: { range: ({ data: [times] }) => span(times[0], times.at(-1)) },
      y: { range: (_, least, most) => [0, Math.max(most ?? (counts ? 1 : 10), 1) * 1.12] },
    },
    axes: [
      {
        ...axis,
        size: 20,
        space: 70,
        incrs: TIME_STEPS,
        values: (_, marks, _axis, _space, step) => marks.map((at) => dated(at).slice(11, step < 60_000 ? 19 : 16)),
      },
      {
        ...axis,
        size: (_, texts) => 12 + 6.5 * Math.max(2, ...(texts ?? []).map(({ length }) => length)),
        space: 20,
        incrs: counts ? WHOLE_STEPS : [0.1, 0.2, 0.5, ...WHOLE_STEPS],
        // All marks of an axis have one unit.
        values: (_, marks) => marks.map((value) => (unit === "ms" && marks.at(-1) >= 1000 ? amount(value / 1000, "s") : amount(value, unit))),
      },
    ],
    series: [
      {},
      ...lines.map(({ colour, dashed, filled }) => ({
        stroke: paint(colour),
        fill: filled ? paint(colour, 0.14) : undefined,
        width: dashed ? 1.5 : 2,
        dash: dashed ? [4, 4] : undefined,
        paths: counts ? uPlot.paths.stepped({ align: 1 }) : undefined,
        points: { show: false, filter: loneValues, size: 6, fill: paint(colour) },
      })),
    ],
  };
}

/** Return the places of values without a neighbour: no line would show them. */
function loneValues({ data }, line) {
  const has = (place) => (data[line][place] ?? null) !== null;
  const found = [...data[line].keys()].filter((place) => has(place) && !has(place - 1) && !has(place + 1));
  return found.length ? found : null;
}
