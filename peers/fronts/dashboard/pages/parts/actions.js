// Actions: each is confirmed and then happens at once.  Most can be undone for ten seconds.
//
// No action or undo writes over what its user has not seen.  It throws `Changed` instead, and the
// question stays open with the present state, which a second confirmation then replaces.

import { html, useEffect, useRef, useState } from "../vendor/htm-preact.js";
import { refresh } from "../state/mesh.js";
import { Refused, unsavedCount } from "../state/requests.js";

const UNDO = 10_000;
// As in cli/common/client.py.
const NOT_SAVED = "The change is not saved yet: no disk and no other peer has confirmed it.";
const SENT = "The request is already sent, so you cannot cancel it. Waiting for the peer …";
// In milliseconds: a quicker action shows no such sentence.
const SLOW = 400;
// A proxy returns these also if the peer has got the request.
const NO_RESPONSE = [502, 504];
let openDialog = () => {};
let showToast = () => {};

/** An action that the page has not carried out; its message says why. */
export class Declined extends Error {}

/** What an action would replace is not what its user saw; `present` shows a value in full. */
export class Changed extends Declined {
  constructor(sentence, present) {
    super(sentence);
    this.present = present;
  }
}

/**
 * Ask for a confirmation, then act; without `act`, only explain.
 *
 * `act` receives the fields of the form.  It may return `undo`, a function, and `outcome`, which
 * stands in place of "done".  An undo may return an `outcome` too, and either `isPartial`.
 * `warning` may be a promise.
 */
export function confirm({ title, text, details, warning, verb, fields = [], act }) {
  openDialog({ key: Math.random(), title, text, details, warning, verb, fields, act });
}

export function Actions() {
  const [asked, setAsked] = useState(null);
  const [toasts, setToasts] = useState([]);
  openDialog = setAsked;
  const drop = (toast) => setToasts((before) => before.filter((each) => each !== toast));
  showToast = (toast) => {
    const added = { key: Math.random(), ...toast };
    setToasts((before) => [...before, added]);
    if (toast.until) toast.until.then(() => drop(added));
    else setTimeout(() => drop(added), UNDO);
  };
  return html`
    ${asked && html`<${Question} ...${asked} close=${() => setAsked((now) => (now === asked ? null : now))} />`}
    <div class="toasts" role="status">
      ${toasts.map((toast) => html`<${Toast} key=${toast.key} ...${toast} drop=${() => drop(toast)} />`)}
    </div>
  `;
}

/** Whether an error proves that its request has changed nothing. */
export function isRefusal(error) {
  return error instanceof Declined || (error instanceof Refused && !NO_RESPONSE.includes(error.status));
}

/** Return the sentences for an action that has thrown an error. */
function describeFailure(title, error) {
  if (isRefusal(error)) return `${title}: not done. ${error.message}`;
  return `${title}: the peer did not respond, so this may not have happened.`;
}

/** Carry out an action or an undo; return its result, and `isUnsaved`. */
async function carryOut(action) {
  const before = unsavedCount;
  const result = await action();
  return { ...result, isUnsaved: unsavedCount > before };
}

/** A message after an action; it has the focus, which returns to the former element at the end. */
function Toast({ title, text, undo, isBad, isUnsaved, drop }) {
  const place = useRef(null);
  useEffect(() => {
    if (!undo) return undefined;
    const before = document.activeElement;
    const toast = place.current;
    toast.focus();
    return () => toast.contains(document.activeElement) && before?.isConnected && before.focus();
  }, []);
  const click = async () => {
    drop();
    const undoing = carryOut(undo);
    showToast({ text: "Undoing …", until: Promise.allSettled([undoing]) });
    try {
      const { outcome, isPartial, isUnsaved } = await undoing;
      const text = isPartial ? `Undo of "${title}": ${outcome}` : outcome ? `Undone; ${outcome}` : "Undone";
      showToast({ text, isBad: isPartial, isUnsaved });
    } catch (error) {
      showToast({ text: describeFailure(`Undo of "${title}"`, error), isBad: true });
    }
    refresh();
  };
  return html`<div class=${`toast ${isBad ? "bad" : isUnsaved ? "warn" : ""}`} tabindex="-1" ref=${place}>
    <span>${text}${isUnsaved && html`<br /><strong>${NOT_SAVED}</strong>`}</span>
    ${undo && html`<button onClickCapture=${ignoreRepeat} onClick=${click}>Undo</button>`}
  </div>`;
}

/** The second click of a double click must not confirm what the first one has brought up. */
function ignoreRepeat(event) {
  if (event.detail < 2) return;
  event.preventDefault();
  event.stopImmediatePropagation();
}

function Question({ title, text, details, warning: promised, verb, fields, act, close }) {
  const dialog = useRef(null);
  // The action that is under way, as a promise that never fails.
  const running = useRef(null);
  const [isSent, setSent] = useState(false);
  const [failure, setFailure] = useState(null);
  const [warning, setWarning] = useState(promised instanceof Promise ? null : promised);
  useEffect(() => {
    dialog.current.showModal();
    Promise.resolve(promised).then(setWarning);
    addEventListener("hashchange", close);
    return () => {
      removeEventListener("hashchange", close);
      if (running.current) showToast({ text: `${title}: already sent; waiting for the peer …`, until: running.current });
    };
  }, []);
  const submit = async (event) => {
    event.preventDefault();
    if (running.current) return;
    const acting = carryOut(() => act(Object.fromEntries(new FormData(event.target))));
    running.current = Promise.allSettled([acting]);
    dialog.current.ariaBusy = "true";
    setFailure(null);
    const timer = setTimeout(() => setSent(true), SLOW);
    const [{ value: result, reason: error }] = await running.current;
    clearTimeout(timer);
    running.current = null;
    if (result) {
      const { undo, outcome = "done", isPartial, isUnsaved } = result;
      dialog.current?.close();
      showToast({ title, text: `${title}: ${outcome}`, undo, isBad: isPartial, isUnsaved });
    } else if (dialog.current?.open) {
      // The question stays open, so that what was written in it is not lost.
      setFailure(error);
      setSent(false);
      dialog.current.removeAttribute("aria-busy");
    } else {
      showToast({ text: describeFailure(title, error), isBad: true });
    }
    refresh();
  };
  // Nothing takes a request back, so the dialog says that before it closes.
  const cancel = (event) => {
    event.preventDefault();
    if (running.current && !isSent) setSent(true);
    else dialog.current.close();
  };
  return html`<dialog ref=${dialog} onClose=${close} onCancel=${cancel} aria-labelledby="question">
    <form onSubmit=${submit}>
      <h2 id="question">${title}</h2>
      <p class="quiet">${text}</p>
      ${details}
      ${warning && html`<p class="notice">${warning}</p>`}
      ${fields.map(
        // A `value` would replace what the user has written, whenever the dialog is drawn again.
        ({ label, long, value: defaultValue, ...rest }) => {
          if (rest.type === "checkbox") return html`<label class="checkbox"><input ...${rest} /> ${label}</label>`;
          const given = { ...rest, defaultValue };
          return html`<label>${label} ${long ? html`<textarea ...${given} />` : html`<input ...${given} />`}</label>`;
        },
      )}
      ${failure &&
      html`<div class="notice bad" role="alert">
        <p>${describeFailure(title, failure)}</p>
        ${failure.present}
        ${failure instanceof Changed && html`<p>To proceed anyway, press "${verb}" again.</p>`}
      </div>`}
      ${isSent && html`<p class="notice" role="status">${SENT}</p>`}
      <div class="actions">
        ${act && html`<button class="main" type="submit" onClick=${ignoreRepeat}>${verb}</button>`}
        <button type="button" onClick=${cancel}>${act && !isSent ? "Cancel" : "Close"}</button>
      </div>
    </form>
  </dialog>`;
}
