// Actions: each is confirmed, and one click undoes it for ten seconds.
//
// An action that cannot be undone is delayed by these ten seconds, or until the page is closed.

import { html, useEffect, useRef, useState } from "../vendor/htm-preact.js";
import { refresh } from "../state/mesh.js";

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
