// Parts that several views share.

import { html, useEffect, useReducer, useRef, useState } from "../vendor/htm-preact.js";
import { mesh, refresh, subscribe } from "../state/mesh.js";

/** Render the caller again whenever the mesh changes. */
export function useMesh() {
  const [, update] = useReducer((count) => count + 1, 0);
  useEffect(() => subscribe(update), []);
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

/** How many instances of a service are UP, and how many of these are unverified. */
export function CountUp({ service: { up, instances, unverified } }) {
  return html`${up} of ${instances} UP${unverified > 0 && html` <${Status} kind="unverified" value=${`${unverified} unverified`} />`}`;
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

export function tags(values) {
  return values.map((value) => html`<span class="tag">${value}</span>`);
}

/** The reasons why answers may be out of date or incomplete, and since when. */
export function Reasons({ reasons, title }) {
  const { doubts } = useMesh();
  if (!reasons.length) return null;
  return html`<div class="notice">
    <strong>${title}</strong>
    <ul>
      ${reasons.map(({ code, text }) => html`<li>${text}${doubts[code] && ` (since ${moment(doubts[code])})`}</li>`)}
    </ul>
  </div>`;
}

const ROWS = 100;

/**
 * A table that shows 100 rows at a time.
 *
 * `columns` are `{name, cell, number, rare, below}`; a rare one is left out while all its cells are
 * empty.  One with long texts goes `below` the others, so that these keep their width.
 * `keyOf` returns the identity of a row, so that updates keep its element.
 */
export function Table({ caption, columns: all, rows, keyOf }) {
  const [page, setPage] = useState(0);
  const last = Math.max(0, Math.ceil(rows.length / ROWS) - 1);
  const shown = Math.min(page, last);
  const from = shown * ROWS;
  const part = rows.slice(from, from + ROWS);
  const below = all.filter((column) => column.below);
  const columns = all.filter(
    ({ rare, cell, below }) => !below && (!rare || part.some((row) => isFull(cell(row)))),
  );
  return html`
    <div class="scroll" tabindex="0" role="region" aria-label=${caption}>
      <table class="cards">
        <thead>
          <tr>
            ${columns.map(({ name, number }) => html`<th scope="col" class=${number ? "number" : ""}>${name}</th>`)}
          </tr>
        </thead>
        ${part.map(
          (row) => html`<tbody key=${keyOf(row)}>
            <tr>
              ${columns.map(
                ({ name, cell, number }) =>
                  html`<td data-name=${name} class=${number ? "number" : ""}>${cell(row)}</td>`,
              )}
            </tr>
            ${below.map(({ name, cell }) => {
              const found = cell(row);
              return isFull(found) && html`<tr class="below"><td data-name=${name} colspan=${columns.length}>${found}</td></tr>`;
            })}
          </tbody>`,
        )}
      </table>
    </div>
    ${last > 0 &&
    html`<div class="actions">
      <button onClick=${() => setPage(shown - 1)} disabled=${shown === 0}>Previous</button>
      <span class="quiet" role="status">
        ${(from + 1).toLocaleString("en")} to ${(from + part.length).toLocaleString("en")} of ${rows.length.toLocaleString("en")}
      </span>
      <button onClick=${() => setPage(shown + 1)} disabled=${shown === last}>Next</button>
    </div>`}
  `;
}

function isFull(cell) {
  return Array.isArray(cell) ? cell.some(isFull) : Boolean(cell);
}

// Actions: each is confirmed, and one click undoes it for ten seconds.
//
// An action that cannot be undone is delayed by these ten seconds, or until the page is closed.

const UNDO = 10_000;
let openDialog = () => {};
let showToast = () => {};
const postponed = new Set();

addEventListener("pagehide", () => {
  for (const finish of postponed) finish({ last: true }).catch(() => {});
  postponed.clear();
});

/**
 * Ask for a confirmation, then act.
 *
 * `act` receives the fields of the form, and returns a function that undoes the action.
 * `finish` is called ten seconds later, unless the user undoes the action; it passes its argument to
 * `send`.
 */
export function confirm({ title, text, verb, fields = [], act = () => {}, finish }) {
  openDialog({ title, text, verb, fields, act, finish });
}

export function Actions() {
  const [asked, setAsked] = useState(null);
  const [toasts, setToasts] = useState([]);
  openDialog = setAsked;
  const drop = (toast) => setToasts((before) => before.filter((each) => each !== toast));
  showToast = (toast) => {
    const added = { key: Math.random(), ...toast };
    setToasts((before) => [...before, added]);
    setTimeout(() => drop(added), UNDO);
  };
  return html`
    ${asked && html`<${Question} ...${asked} close=${() => setAsked(null)} />`}
    <div class="toasts" role="status">
      ${toasts.map((toast) => html`<${Toast} key=${toast.key} ...${toast} drop=${() => drop(toast)} />`)}
    </div>
  `;
}

/** A message after an action; it has the focus, which returns to the former element at the end. */
function Toast({ text, undo, isBad, drop }) {
  const place = useRef(null);
  useEffect(() => {
    if (!undo) return undefined;
    const before = document.activeElement;
    const toast = place.current;
    toast.focus();
    return () => toast.contains(document.activeElement) && before?.isConnected && before.focus();
  }, []);
  const click = () => {
    drop();
    carryOut(async () => void (await undo()), "Undone");
  };
  return html`<div class=${`toast ${isBad ? "bad" : ""}`} tabindex="-1" ref=${place}>
    <span>${text}</span>
    ${undo && html`<button onClick=${click}>Undo</button>`}
  </div>`;
}

/** Carry out an action, and show its success or its error. */
async function carryOut(act, done, finish) {
  try {
    const found = await act();
    const undo = typeof found === "function" ? found : null;
    showToast({ text: done, undo: finish ? postpone(finish, undo) : undo });
  } catch (error) {
    showToast({ text: error.message, isBad: true });
  }
  refresh();
}

/** Finish an action after ten seconds; return a function that undoes it until then. */
function postpone(finish, undo) {
  const timer = setTimeout(async () => {
    postponed.delete(finish);
    try {
      await finish({});
    } catch (error) {
      showToast({ text: error.message, isBad: true });
    }
    refresh();
  }, UNDO);
  postponed.add(finish);
  return async () => {
    clearTimeout(timer);
    postponed.delete(finish);
    await undo?.();
  };
}

function Question({ title, text, verb, fields, act, finish, close }) {
  const dialog = useRef(null);
  useEffect(() => dialog.current.showModal(), []);
  const [refusal, setRefusal] = useState("");
  const submit = async (event) => {
    event.preventDefault();
    const given = Object.fromEntries(new FormData(event.target));
    let begin = () => act(given);
    if (fields.some(({ long }) => long)) {
      // What was written must not be lost if the peer refuses it.
      try {
        const undo = await act(given);
        begin = () => undo;
      } catch (error) {
        setRefusal(error.message);
        return;
      }
    }
    dialog.current.close();
    carryOut(begin, finish ? `${title}: in ten seconds` : `${title}: done`, finish);
  };
  return html`<dialog ref=${dialog} onClose=${close} aria-labelledby="question">
    <form onSubmit=${submit}>
      <h2 id="question">${title}</h2>
      <p class="quiet">${text}</p>
      ${fields.map(
        // A `value` would replace what the user has written, whenever the dialog is drawn again.
        ({ label, long, value: defaultValue, ...rest }) => {
          const given = { ...rest, defaultValue };
          return html`<label>${label} ${long ? html`<textarea ...${given} />` : html`<input ...${given} />`}</label>`;
        },
      )}
      ${refusal && html`<p class="notice bad" role="alert">${refusal}</p>`}
      <div class="actions">
        <button class="main" type="submit">${verb}</button>
        <button type="button" onClick=${() => dialog.current.close()}>Cancel</button>
      </div>
    </form>
  </dialog>`;
}
