// How to call a service: a tab for each interface, with lines to copy.

import { html, useEffect, useRef, useState } from "../vendor/htm-preact.js";
import { waysToCall } from "../state/calls.js";
import { usePolled } from "../state/polled.js";
import { forBrowser } from "../state/storage.js";
import { useMesh } from "../parts/common.js";

const CHOSEN = "gossamer-interface";

export function Calls({ service, scheme }) {
  const { info } = useMesh();
  // They change only with a restart.
  const interfaces = usePolled("v1/interfaces", 60_000, info.epoch);
  const [title, setTitle] = useState(forBrowser.getItem(CHOSEN));
  if (!interfaces || interfaces.error) return html`<p class="quiet">${interfaces?.error ?? "Loading …"}</p>`;
  const ways = waysToCall(service, scheme, info, interfaces);
  const place = Math.max(0, ways.findIndex((way) => way.title === title));
  const { says, code, none, off, notes } = ways[place];
  const choose = (way) => {
    forBrowser.setItem(CHOSEN, way.title);
    setTitle(way.title);
  };
  const step = (event) => {
    const wanted = { ArrowLeft: place - 1, ArrowRight: place + 1, Home: 0, End: -1 }[event.key];
    if (wanted === undefined) return;
    event.preventDefault();
    const next = (wanted + ways.length) % ways.length;
    choose(ways[next]);
    event.currentTarget.children[next].focus();
  };
  return html`
    <div class="ways" role="tablist" aria-label="Interfaces" onKeyDown=${step}>
      ${ways.map(
        (way, each) =>
          html`<button role="tab" id=${`way-${each}`} aria-selected=${String(each === place)} aria-controls="way"
            tabindex=${each === place ? 0 : -1} onClick=${() => choose(way)}
            >${way.title}${way.off && html` <small>off</small>`}</button
          >`,
      )}
    </div>
    <div class="way" id="way" role="tabpanel" aria-labelledby=${`way-${place}`}>
      ${none
        ? html`<p>${none}</p>`
        : html`${off &&
            html`<p class="notice">
              This interface is off at this peer. To turn it on, start the peer with <code>${off.flag}</code>${off.extra &&
              html`; it needs the extra <code>[${off.extra}]</code>`}.
            </p>`}
            <p>${says}</p>
            <${Copyable} key=${code} text=${code} />
            ${notes.length > 0 && html`<p class="quiet small">${notes.join(" ")}</p>`}`}
    </div>
  `;
}

/** Lines with a button that copies them. */
function Copyable({ text }) {
  const lines = useRef(null);
  const [done, setDone] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setDone(""), 3000);
    return () => clearTimeout(timer);
  }, [done]);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setDone("Copied");
    } catch {
      // Without TLS, only a page of localhost has the clipboard.
      getSelection().selectAllChildren(lines.current);
      setDone(document.execCommand("copy") ? "Copied" : "Press Ctrl+C");
    }
  };
  return html`<div class="copyable">
    <pre dir="ltr" ref=${lines}>${text}</pre>
    <button class="small" onClick=${copy} aria-live="polite">${done || "Copy"}</button>
  </div>`;
}
