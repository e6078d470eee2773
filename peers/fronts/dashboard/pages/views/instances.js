// The table of instances, with the actions on them.

import { html } from "../vendor/htm-preact.js";
import { pathOf, send } from "../state/requests.js";
import { Age, confirm, moment, Status, Table, tags, useClock } from "../parts/common.js";

/** `instances` are as /v1 gives them; `hide` names columns in lower case, such as `["service", "member"]`. */
export function InstanceTable({ instances, hide = [], caption = "Instances" }) {
  const now = useClock(5000);
  const columns = [
    { name: "Instance", cell: (row) => html`<strong>${row.id}</strong>` },
    { name: "Service", cell: (row) => html`<a href=${`#/services/${encodeURIComponent(row.service)}`}>${row.service}</a>` },
    { name: "Address", cell: (row) => html`<code>${addressOf(row)}</code>` },
    { name: "Status", cell: (row) => html`<${Status} ...${statusOf(row)} />` },
    { name: "Why", below: true, cell: why },
    { name: "Zone", rare: true, cell: (row) => row.zone },
    { name: "Weight", number: true, cell: (row) => row.weight },
    { name: "Tags", below: true, cell: (row) => tags([...row.tags, ...pairs(row.metadata)]) },
    { name: "Member", cell: (row) => row.owner },
    { name: "Age", cell: (row) => html`<${Age} at=${row.registered_at} now=${now} />` },
    { name: "Actions", cell: (row) => html`<${InstanceActions} instance=${row} />` },
  ];
  const shown = columns.filter(({ name }) => !hide.includes(name.toLowerCase()));
  return html`<${Table} caption=${caption} columns=${shown} rows=${instances} keyOf=${(row) => `${row.service} ${row.id}`} />`;
}

export function addressOf({ address, port }) {
  if (!port) return address;
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** An instance that was `UP` may be gone if its peer does not answer. */
function statusOf({ status, verified }) {
  return verified || status !== "UP" ? { value: status } : { value: "UP, unverified", kind: "unverified" };
}

export function pairs(metadata) {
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
