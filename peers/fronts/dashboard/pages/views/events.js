// The events of the peer, newest first.

import { html, useEffect, useState } from "../vendor/htm-preact.js";
import { ask } from "../state/requests.js";
import { EVENTS } from "../state/mesh.js";
import { dated, moment, useMesh } from "../parts/common.js";

const KINDS = ["instance", "member", "key", "peer"];

export function Timeline({ events }) {
  if (!events.length) return html`<p class="quiet">There is no event yet.</p>`;
  return html`<ol class="timeline">
    ${events.map(
      (event) => html`<li key=${event.id}>
        <time datetime=${event.at} title=${dated(event.at)}
          >${moment(event.at)}</time
        >
        <span>${event.text}</span>
      </li>`,
    )}
  </ol>`;
}

/** Return the events of one kind, or of all, the latest first; of one kind also older ones. */
function useEvents(kind) {
  const { events } = useMesh();
  const [earlier, setEarlier] = useState([]);
  useEffect(() => {
    setEarlier([]);
    if (!kind) return undefined;
    let isWanted = true;
    ask(`v1/events?kind=${kind}&last=${EVENTS}`).then(
      (found) => isWanted && setEarlier(found.events.reverse()),
      () => {}, // the page has the latest events anyway
    );
    return () => (isWanted = false);
  }, [kind]);
  if (!kind) return events;
  const latest = events.filter((event) => event.kind === kind);
  const known = new Set(latest.map(({ id }) => id));
  return [...latest, ...earlier.filter(({ id }) => !known.has(id))].slice(0, EVENTS);
}

export function Events() {
  const [filter, setFilter] = useState({ kind: "", text: "" });
  const events = useEvents(filter.kind);
  const set = (field) => (event) => setFilter({ ...filter, [field]: event.target.value });
  const wanted = filter.text.trim().toLowerCase();
  const shown = events.filter((event) => event.text.toLowerCase().includes(wanted));
  return html`
    <h1>Events</h1>
    <section class="card">
      <div class="filters">
        <label
          >Kind
          <select value=${filter.kind} onChange=${set("kind")}>
            <option value="">all</option>
            ${KINDS.map((kind) => html`<option>${kind}</option>`)}
          </select>
        </label>
        <label>Search <input type="search" value=${filter.text} onInput=${set("text")} /></label>
        <p class="quiet small" role="status">${shown.length.toLocaleString("en")} of the last ${events.length.toLocaleString("en")}</p>
      </div>
      <${Timeline} events=${shown} />
    </section>
  `;
}
