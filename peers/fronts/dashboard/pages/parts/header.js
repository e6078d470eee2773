// The header: one row with the peer, the views, the search, the connection and the theme.
//
// On a narrow screen the views are a menu, so that it stays one row.

import { html, useEffect, useState } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { isOutdated } from "../state/mesh.js";
import { forBrowser } from "../state/storage.js";
import { duration, moment, useClock, useMesh } from "./common.js";
import { QuickSearch } from "./quick_search.js";

const system = matchMedia("(prefers-color-scheme: dark)");
const { dataset } = document.documentElement;

function paint() {
  dataset.theme = forBrowser.getItem("gossamer-theme") ?? (system.matches ? "dark" : "light");
}

function changeTheme() {
  forBrowser.setItem("gossamer-theme", dataset.theme === "dark" ? "light" : "dark");
  paint();
}

paint();
system.addEventListener("change", paint);

export function Header({ views, shown }) {
  const now = useClock();
  const { info, refusal, stream, askedAt } = useMesh();
  const isOld = isOutdated(now);
  const [kind, text] =
    isOld || stream === "broken" ? ["bad", "Offline"] : info && stream === "live" ? ["good", "Live"] : ["off", "Connecting"];
  return html`<header class="top">
    <div class="top-row">
      <a class="brand" href=${link()} title=${info && `You see the mesh as ${info.name} sees it`}>
        <img src="dashboard/icon.svg" alt="" />
        <span class=${info ? "product" : ""}>Gossamer</span> ${info && html`<span class="peer">${info.name}</span>`}
      </a>
      <${Views} views=${views} shown=${shown} />
      ${!refusal &&
      html`<${QuickSearch} />
        <span class=${`status connection ${kind}`} title=${askedAt ? `Last update: ${moment(askedAt)}` : null}><span>${text}</span></span>`}
      <button class="theme" onClick=${changeTheme} aria-label="Toggle theme" title="Toggle theme">
        <svg viewBox="0 0 16 16" aria-hidden="true"><circle cx="8" cy="8" r="6.5" /><path d="M8 1.5a6.5 6.5 0 0 1 0 13z" /></svg>
      </button>
    </div>
    <div class="broken-line" role="status">
      ${isOld &&
      html`<p>
        <strong>${info.name} does not respond.</strong> You see the mesh as it was at ${moment(askedAt)}<span aria-hidden="true"
          >, ${duration((now - askedAt) / 1000)} ago</span
        >.
      </p>`}
    </div>
  </header>`;
}

function Views({ views, shown }) {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    if (!isOpen) return undefined;
    const close = ({ type, key, target }) =>
      (type === "keydown" ? key === "Escape" : !target.closest(type === "click" ? ".menu" : "nav")) && setOpen(false);
    const types = ["click", "keydown", "focusin"];
    for (const type of types) document.addEventListener(type, close);
    return () => types.forEach((type) => document.removeEventListener(type, close));
  }, [isOpen]);
  return html`<nav aria-label="Views">
    <button class="menu" aria-expanded=${String(isOpen)} onClick=${() => setOpen(!isOpen)}>${shown.title}</button>
    <div>
      ${views.map((each) => html`<a href=${link(each.view)} aria-current=${each === shown ? "page" : null}>${each.title}</a>`)}
    </div>
  </nav>`;
}
