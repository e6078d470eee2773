// The replay page: one clock, and the cards that follow it.

import { html, render, useEffect, useLayoutEffect, useState } from "../dashboard/vendor/htm-preact.js";
import { Mesh } from "./mesh.js";
import { run } from "./run.js";
import { Spread } from "./spread.js";
import { Calls, Convergence, Faults } from "./timeline.js";

const SPEEDS = [0.001, 0.01, 0.1, 1, 4, 15, 60, 600];
// The default speed plays a run within this many seconds.
const PLAYING_TIME = 30;
const TONES = { OK: "good", WARNING: "warn", FAILED: "bad" };
const ICON = document.querySelector("link[rel=icon]").href;
const prefersDark = matchMedia("(prefers-color-scheme: dark)");

function Replay() {
  const clock = useClock();
  const toggleTheme = useTheme();
  const [word, reason] = run.verdict;
  const truncated = Object.entries(run.truncated).map(([kind, at]) => `${kind} events stop at ${at.toFixed(1)} s`);
  return html`
    <header class="heading">
      <img src=${ICON} alt="Gossamer" width="36" height="36" />
      <div>
        <div class="title"><h1>Replay: <bdi>${run.scenario}</bdi></h1><span class="quiet">${run.setup}</span></div>
        <p class="quiet small">${run.summary}</p>
      </div>
      <p class=${`verdict ${TONES[word]}`}><b>${word}:</b> ${reason}</p>
    </header>
    ${run.leftOut && html`<p class="notice">${run.leftOut}</p>`}
    ${truncated.length > 0 && html`<p class="notice">Size limit reached: ${truncated.join(", ")}. The charts and results still cover the whole run.</p>`}
    <${Player} ...${clock} toggleTheme=${toggleTheme} />
    <div class="cards">${[Mesh, Convergence, Spread, Calls].map((Card) => html`<${Card} time=${clock.time} seek=${clock.seek} />`)}</div>
    <section class="card" id="results">
      <h2>Results of the whole run</h2>
      <dl class="facts">${run.results.map(([label, text]) => html`${label && html`<dt>${label}</dt>`}<dd>${text}</dd>`)}</dl>
    </section>
  `;
}

function Player({ time, seek, isPlaying, toggle, speed, setSpeed, toggleTheme }) {
  const shown = `${time.toFixed(speed < 1 ? 3 : 1)} s`;
  return html`<div class="card player">
    <button class="main" onClick=${toggle}>
      <svg viewBox="0 0 10 10" aria-hidden="true"><path d=${isPlaying ? "M1 0h3v10H1ZM6 0h3v10H6Z" : "M1 0l9 5-9 5Z"} /></svg>
      ${isPlaying ? "Pause" : "Play"}
    </button>
    <b class="clock">${shown}</b>
    <div class="slider">
      <div class="track"><${Faults} /></div>
      <input type="range" aria-label="Time" aria-valuetext=${shown} max=${run.duration} step="any" value=${time}
        onInput=${({ target }) => seek(target.valueAsNumber)} onKeyDown=${(event) => {
          if (event.key !== " ") return;
          event.preventDefault();
          toggle();
        }} />
    </div>
    <select aria-label="Speed" value=${speed} onChange=${({ target }) => setSpeed(Number(target.value))}>
      ${SPEEDS.map((factor) => html`<option value=${factor}>${factor}×</option>`)}
    </select>
    <button onClick=${toggleTheme} aria-label="Dark or light" title="Dark or light">◐</button>
  </div>`;
}

function useClock() {
  const [time, setTime] = useState(0);
  const [isStarted, setStarted] = useState(false);
  const [speed, setSpeed] = useState(SPEEDS.find((factor) => run.duration / factor <= PLAYING_TIME) ?? SPEEDS.at(-1));
  const isPlaying = isStarted && time < run.duration;
  useLayoutEffect(() => {
    if (!isPlaying) return undefined;
    let previous;
    let frame = requestAnimationFrame(function advance(now) {
      // A hidden tab gets no frames, and should resume where it was.
      const elapsed = Math.min((now - (previous ?? now)) / 1000, 0.5);
      previous = now;
      setTime((at) => Math.min(run.duration, at + elapsed * speed));
      frame = requestAnimationFrame(advance);
    });
    return () => cancelAnimationFrame(frame);
  }, [isPlaying, speed]);
  const seek = (at) => {
    setStarted(false);
    setTime(Math.max(0, Math.min(run.duration, at)));
  };
  const toggle = () => {
    if (time >= run.duration) setTime(0);
    setStarted(!isPlaying);
  };
  return { time, seek, isPlaying, toggle, speed, setSpeed };
}

function useTheme() {
  const [isDark, setDark] = useState(prefersDark.matches);
  useEffect(() => prefersDark.addEventListener("change", ({ matches }) => setDark(matches)), []);
  // Before the charts render, since they read their colours from the styles.
  document.documentElement.dataset.theme = isDark ? "dark" : "light";
  return () => setDark(!isDark);
}

render(html`<${Replay} />`, document.querySelector("main"));
