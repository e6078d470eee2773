// The page of one service.

import { html, useEffect, useMemo, useState } from "../vendor/htm-preact.js";
import { pathOf, send } from "../state/requests.js";
import { inOrder, mesh, pause } from "../state/mesh.js";
import { Reasons } from "../parts/common.js";
import { addressOf, InstanceTable, pairs } from "./instances.js";
import { Traffic } from "./traffic.js";

// A large service is loaded less often, so that no page loads more than this from its peer.
const BYTES_A_SECOND = 250_000;
const WAIT = 25;

/** Follow one service; return its last state. */
function useService(name) {
  const [found, setFound] = useState(null);
  useEffect(() => {
    const ended = new AbortController();
    const { signal } = ended;
    (async () => {
      let index;
      let hasEnded = false;
      while (!signal.aborted) {
        if (hasEnded && !mesh.services.some((each) => each.name === name)) {
          await pause(500); // until it is listed again, there is nothing to load
          continue;
        }
        try {
          const query = index === undefined ? "?all&portless" : `?all&portless&wait=${WAIT}&index=${index}`;
          const response = await send("GET", pathOf("services", name) + query, { signal, waits: WAIT * 1000 });
          const text = await response.text();
          const next = response.headers.get("X-Gossamer-Index");
          if (next !== index) setFound(read(text));
          index = next;
          hasEnded = false;
          await pause(Math.max(300, (text.length / BYTES_A_SECOND) * 1000));
        } catch (error) {
          if (signal.aborted) return;
          hasEnded = error.status === 404;
          if (hasEnded) setFound({ service: name, instances: [], reasons: [] });
          index = undefined;
          await pause(2000);
        }
      }
    })();
    return () => ended.abort();
  }, [name]);
  return found;
}

function read(text) {
  const found = JSON.parse(text);
  found.instances.sort((one, other) => inOrder(one.id, other.id));
  return found;
}

export function Service({ about: name }) {
  const found = useService(name);
  const [filter, setFilter] = useState({ text: "", status: "", zone: "" });
  const instances = found?.instances ?? [];
  const choices = useMemo(
    () => ({
      status: [...new Set(instances.map((each) => each.status))].sort(),
      zone: [...new Set(instances.map((each) => each.zone ?? ""))].filter(Boolean).sort(),
    }),
    [instances],
  );
  const rows = useMemo(() => instances.filter((each) => fits(each, filter)), [instances, filter]);
  if (!found) return html`<p class="quiet">Loading …</p>`;
  const set = (field) => (event) => setFilter({ ...filter, [field]: event.target.value });
  const choice = (field, label) =>
    html`<label
      >${label}
      <select value=${filter[field]} onChange=${set(field)}>
        <option value="">all</option>
        ${choices[field].map((each) => html`<option>${each}</option>`)}
      </select>
    </label>`;
  return html`
    <p class="small"><a href="#/services">All services</a></p>
    <h1>${name}</h1>
    <${Reasons} reasons=${found.reasons} title="This may be out of date or incomplete:" />
    <${Traffic} service=${name} />
    <section class="card">
      <div class="filters">
        <label
          >Search in ids, addresses, tags and metadata
          <input type="search" value=${filter.text} onInput=${set("text")} />
        </label>
        ${choice("status", "Status")} ${choices.zone.length > 0 && choice("zone", "Zone")}
        <p class="quiet small" role="status">
          ${rows.length.toLocaleString("en")} of ${instances.length.toLocaleString("en")} instances
        </p>
      </div>
      ${instances.length === 0
        ? html`<p>No instance of this service is registered.</p>`
        : html`<${InstanceTable} caption=${`Instances of ${name}`} instances=${rows} hide=${["service"]} />`}
    </section>
  `;
}

function fits(instance, { text, status, zone }) {
  if ((status && instance.status !== status) || (zone && instance.zone !== zone)) return false;
  if (!text.trim()) return true;
  const words = [instance.id, addressOf(instance), instance.owner, ...instance.tags, ...pairs(instance.metadata)];
  return words.join("\n").toLowerCase().includes(text.trim().toLowerCase());
}
