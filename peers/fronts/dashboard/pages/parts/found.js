// What the lists of services and of instances share: their filters, and the marks on what was found.

import { html, useMemo } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { Reasons } from "./common.js";
import { Choice, Filters, Search } from "./filters.js";

const STATUSES = [["failing", "not healthy"], "UP", "DOWN", "STARTING", "OUT_OF_SERVICE", "UNKNOWN", "unverified", "warning"];
const FIELD = /^(service|name|id|address|status|zone|member|node|tag|meta|metadata):/;

/** A list with its title and filters; `search` is from `useSearch`, and `children` are its table. */
export function FoundList({ title, other, search: { found, error, isBusy }, children }) {
  const [query] = useQuery();
  const { sort, page, ...filters } = query;
  const things = title.toLowerCase();
  const { zones = [], tags = [], namespaces = [] } = found?.choices ?? {};
  // A namespace may be named "default" too.
  const unnamed = namespaces.includes("default") ? ["/", "(none)"] : "default";
  const spaces = namespaces.some(Boolean) ? namespaces.map((each) => each || unnamed) : [];
  const isFiltered = Object.keys(filters).length > 0;
  const count = (number) => number.toLocaleString("en");
  return html`
    <div class="title">
      <h1>${title}</h1>
      <p class="quiet" role="status">${found && !error && `${count(found.found)} of ${count(found.total)}`}</p>
      ${isFiltered && html`<div class="actions"><a href=${link(other, "", filters)}>Show as ${other}</a></div>`}
    </div>
    <${Reasons} reasons=${found?.reasons ?? []} title="This list may be out of date or incomplete:" />
    <section class="card found" aria-label=${title} aria-busy=${String(isBusy)}>
      <${Filters}>
        <${Search} label="Search" placeholder="Search names, tags, addresses, version=2, status:down" />
        <${Choice} name="status" label="Status" options=${STATUSES} />
        <${Choice} name="zone" label="Zone" options=${zones} />
        <${Choice} name="namespace" label="Namespace" options=${spaces} />
        <${Choice} name="tag" label="Tag" options=${tags} />
        <${Choice} name="service" label="Service" options=${[]} />
        <${Choice} name="member" label="Member" options=${[]} />
      <//>
      ${error
        ? html`<p class="notice bad" role="alert">${error}</p>`
        : !found
          ? html`<p class="empty">Loading …</p>`
          : found.total === 0
            ? html`<p class="empty">Nothing is registered yet. Try <code>gossamer register orders --port 8080</code>.</p>`
            : found.found === 0
              ? html`<p class="empty">No ${things} match. One instance must match all words and filters.</p>`
              : children}
    </section>
  `;
}

/** Return a pattern for the words of a search, or null. */
export function patternOf(search = "") {
  const words = search.toLowerCase().split(/\s+/).map((word) => word.replace(FIELD, "")).filter(Boolean);
  words.sort((one, other) => other.length - one.length);
  return words.length ? new RegExp(`(${words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|")})`, "i") : null;
}

/** A text with a mark on each word of the search. */
export function marked(text, pattern) {
  if (!text || !pattern) return text;
  return text.split(pattern).map((part, place) => (place % 2 ? html`<mark>${part}</mark>` : part));
}

/** The first `most` of some values as labels, and all that match; `count` is how many there are. */
export function labels(values, pattern, most, count = values.length) {
  const hits = pattern ? values.filter((each) => pattern.test(each)) : [];
  const others = values.filter((each) => !hits.includes(each));
  const room = Math.max(0, most - hits.length);
  const label = (each) => html`<span class="tag" title=${each}>${marked(each, pattern)}</span>`;
  const shown = [...hits, ...others.slice(0, room)].map(label);
  if (count <= shown.length) return shown;
  const rest = others.slice(room);
  const unnamed = count - values.length;
  return [
    shown,
    html`<details class="more">
      <summary>+${count - shown.length}<span class="unseen"> more</span></summary>
      ${rest.map(label)}${unnamed > 0 && ` and ${unnamed} more`}
    </details>`,
  ];
}

/** Return columns whose cells are made once while `inputs` stay, so that typing draws no row again. */
export function useColumns(make, inputs) {
  return useMemo(
    () =>
      make().map((column) => {
        const cells = new WeakMap();
        return { ...column, cell: (row) => cells.get(row) ?? cells.set(row, column.cell(row)).get(row) };
      }),
    inputs,
  );
}
