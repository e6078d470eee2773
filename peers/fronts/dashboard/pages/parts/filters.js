// The row of fields above a list.  Each field is one part of the address, and has no other state.

import { html } from "../vendor/htm-preact.js";
import { useQuery } from "../state/address.js";

/** The row, with a button that empties its fields while one is in use. */
export function Filters({ children }) {
  const [query, change] = useQuery();
  const used = Object.keys(query).filter((name) => !/(sort|page)$/.test(name));
  const clear = (event) => {
    event.target.parentNode.querySelector("input, select")?.focus();
    change(Object.fromEntries(used.map((name) => [name, ""])));
  };
  return html`<div class="filters">
    ${children} ${used.length > 0 && html`<button class="plain" onClick=${clear}>Clear filters</button>`}
  </div>`;
}

/** The field `q`. */
export function Search({ label = "Search", placeholder = label }) {
  const [query, change] = useQuery();
  return html`<input
    type="search"
    aria-label=${label}
    placeholder=${placeholder}
    autocomplete="off"
    autocapitalize="off"
    spellcheck=${false}
    value=${query.q ?? ""}
    onInput=${(event) => change({ q: event.target.value })}
  />`;
}

/**
 * A choice among `options`, which are texts or pairs of `[value, text]`; `all` is the text for none.
 *
 * A value from the address is offered even if nothing has it now, so that you see why a list is empty.
 */
export function Choice({ name, label, options, all = "all" }) {
  const [query, change] = useQuery();
  const chosen = query[name] ?? "";
  const pairs = options.map((each) => (Array.isArray(each) ? each : [each, each]));
  if (chosen && !pairs.some(([value]) => value === chosen)) pairs.push([chosen, chosen]);
  if (!pairs.length) return null;
  return html`<label class=${`choice ${chosen ? "chosen" : ""}`}>
    <span aria-hidden="true">${label}</span>
    <select aria-label=${label} value=${chosen} onChange=${(event) => change({ [name]: event.target.value })}>
      <option value="">${all}</option>
      ${pairs.map(([value, text]) => html`<option key=${value} value=${value}>${text}</option>`)}
    </select>
  </label>`;
}
