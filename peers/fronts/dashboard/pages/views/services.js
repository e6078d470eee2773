// The services, and the instances of one of them.

import { html, useEffect, useMemo, useState } from "../vendor/htm-preact.js";
import { pathOf, send } from "../state/requests.js";
import { inOrder, mesh, pause } from "../state/mesh.js";
import { Age, confirm, CountUp, moment, Reasons, Status, StatusBar, Table, tags, useClock, useMesh } from "../parts/common.js";
import { brief, Traffic, useTraffic } from "./traffic.js";

export function Services() {
  const { services } = useMesh();
  const traffic = useTraffic();
  const [text, setText] = useState("");
  const wanted = text.trim().toLowerCase();
  const rows = services.filter(({ name }) => name.toLowerCase().includes(wanted));
  const columns = [
    { name: "Service", cell: (row) => html`<a href=${`#/services/${encodeURIComponent(row.name)}`}>${row.name}</a>` },
    { name: "Instances", cell: (row) => html`<${CountUp} service=${row} />` },
    { name: "Statuses", cell: (row) => html`<${StatusBar} service=${row} />` },
    traffic.size > 0 && {
      name: "Traffic rules",
      cell: ({ name }) => traffic.has(name) && html`<code>${brief(traffic.get(name))}</code>`,
    },
  ];
  return html`
    <h1>Services</h1>
    <section class="card">
      <div class="filters">
        <label>Search <input type="search" value=${text} onInput=${(event) => setText(event.target.value)} /></label>
        <p class="quiet small" role="status">${rows.length.toLocaleString("en")} of ${services.length.toLocaleString("en")}</p>
      </div>
      <${Table} caption="Services" columns=${columns.filter(Boolean)} rows=${rows} keyOf=${(row) => row.name} />
    </section>
  `;
}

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
  const now = useClock(5000);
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
  const columns = [
    { name: "Instance", cell: (row) => html`<strong>${row.id}</strong>` },
    { name: "Address", cell: (row) => html`<code>${addressOf(row)}</code>` },
    { name: "Status", cell: (row) => html`<${Status} ...${statusOf(row)} />` },
    { name: "Why", below: true, cell: why },
    { name: "Zone", rare: true, cell: (row) => row.zone },
    { name: "Weight", number: true, cell: (row) => row.weight },
    { name: "Tags", below: true, cell: (row) => tags([...row.tags, ...pairs(row.metadata)]) },
    { name: "At peer", cell: (row) => row.owner },
    { name: "Age", cell: (row) => html`<${Age} at=${row.registered_at} now=${now} />` },
    { name: "Actions", cell: (row) => html`<${InstanceActions} instance=${row} />` },
  ];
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
        : html`<${Table} caption=${`Instances of ${name}`} columns=${columns} rows=${rows} keyOf=${(row) => row.id} />`}
    </section>
  `;
}

function fits(instance, { text, status, zone }) {
  if ((status && instance.status !== status) || (zone && instance.zone !== zone)) return false;
  if (!text.trim()) return true;
  const words = [instance.id, addressOf(instance), instance.owner, ...instance.tags, ...pairs(instance.metadata)];
  return words.join("\n").toLowerCase().includes(text.trim().toLowerCase());
}

function addressOf({ address, port }) {
  if (!port) return address;
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** An instance that was `UP` may be gone if its peer does not answer. */
function statusOf({ status, verified }) {
  return verified || status !== "UP" ? { value: status } : { value: "UP, unverified", kind: "unverified" };
}

function pairs(metadata) {
  return Object.entries(metadata).map(([key, value]) => `${key}=${value}`);
}

/** The reasons for the status of an instance. */
function why({ override, output, own_status: own, status, verified, checks = [] }) {
  const until = override?.expires_at ? `, until ${moment(override.expires_at)}` : "";
  const failing = checks.filter((check) => check.status !== "passing");
  return [
    override && html`<div>set by ${override.by}${until}${override.reason ? `: ${override.reason}` : ""}</div>`,
    own !== status && html`<div class="quiet">it reports ${own}</div>`,
    ...failing.map((check) => html`<div>check ${check.name} is ${check.status}${check.output && `: ${check.output}`}</div>`),
    !failing.length && output && html`<div class="quiet">${output}</div>`,
    !verified && html`<div class="quiet">its peer does not answer, so it may be gone</div>`,
  ];
}

function InstanceActions({ instance }) {
  const { service, id, override } = instance;
  const path = pathOf("services", service, "instances", id);
  const setStatus = (status, reason, seconds) =>
    send("PUT", `${path}/status`, { body: { status, ...(reason ? { reason } : {}), ...(seconds ? { expires: seconds } : {}) } });
  const clear = () => send("DELETE", `${path}/status`);
  const restore = () => {
    if (!override) return clear();
    const left = override.expires_at && (Date.parse(override.expires_at) - Date.now()) / 1000;
    return setStatus(override.status, override.reason, left);
  };
  const takeOut = () =>
    confirm({
      title: `Take ${id} out of service`,
      text: "Lookups do not return it any more, but its process continues. This lasts until you clear it.",
      verb: "Take it out",
      fields: [{ name: "reason", label: "Reason, for other operators", maxlength: 200 }],
      act: async ({ reason }) => {
        await setStatus("OUT_OF_SERVICE", reason);
        return restore;
      },
    });
  const clearStatus = () =>
    confirm({
      title: `Clear the status of ${id}`,
      text: `It was set to ${override.status} by ${override.by}. Afterwards, the status that the service reports applies.`,
      verb: "Clear it",
      act: async () => {
        await clear();
        return restore;
      },
    });
  const end = () =>
    confirm({
      title: `Deregister ${id}`,
      text: "Consumers do not find it from now on, and in ten seconds it is deregistered. If its process runs, it may register again.",
      verb: "Deregister it",
      act: async () => {
        await setStatus("OUT_OF_SERVICE", "it is being deregistered");
        return restore;
      },
      finish: (how) => send("DELETE", path, how),
    });
  return html`<div class="actions">
    ${override
      ? html`<button class="small" onClick=${clearStatus}>Clear</button>`
      : html`<button class="small" onClick=${takeOut}>Take out</button>`}
    <button class="small" onClick=${end}>Deregister</button>
  </div>`;
}
