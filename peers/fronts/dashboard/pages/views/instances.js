// The list of all instances, and the table of instances.

import { html } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { mayChangeInstances } from "../state/rights.js";
import { PAGE, searchOf, useSearch } from "../state/search.js";
import { Age, moment, Status, useClock } from "../parts/common.js";
import { FoundList, labels, marked, patternOf, useColumns } from "../parts/found.js";
import { Table } from "../parts/table.js";
import { InstanceActions } from "./instance_actions.js";

const SORTS = ["instance", "service", "status", "address", "zone", "member", "weight", "age"];
// The worst first, as the peer sorts.
const RANKS = ["down", "unverified", "unknown", "starting", "out_of_service", "warn", "off", "up"];
export const CHECK_KINDS = { critical: "bad", warning: "warn", starting: "warn", passing: "good" };

export function linkToInstance({ service, id }) {
  return link("instances", id, { service });
}

export function Instances() {
  const [query] = useQuery();
  const search = useSearch("v1/instances", searchOf(query, SORTS));
  const { found, asked } = search;
  return html`<${FoundList} title="Instances" other="services" search=${search}>
    <${InstanceTable} instances=${found?.instances} total=${found?.found} size=${PAGE} words=${asked.q ?? ""} hide=${["weight"]} />
  <//>`;
}

/**
 * `instances` are as /v1 gives them; `hide` names columns in lower case, such as `["service", "member"]`.
 *
 * `words` are marked; without them, those of the address.  Other properties are those of `Table`.
 */
export function InstanceTable({ instances, hide = [], words, caption = "Instances", ...more }) {
  const now = useClock(5000);
  const [query] = useQuery();
  const text = words ?? query.q;
  const columns = useColumns(
    () => columnsOf(patternOf(text), now).filter(({ name }) => !hide.includes(name.toLowerCase())),
    [text, now, instances, String(hide)],
  );
  return html`<div class="instances">
    <${Table} caption=${caption} columns=${columns} rows=${instances} sort="status" keyOf=${(row) => `${row.service} ${row.id}`} ...${more} />
  </div>`;
}

function columnsOf(pattern, now) {
  const linked = (view, name) => html`<a class="name" href=${link(view, name)}>${marked(name, pattern)}</a>`;
  return [
    { name: "Instance", main: true, sortBy: (row) => row.id, cell: (row) => html`<a class="name" href=${linkToInstance(row)}><strong>${marked(row.id, pattern)}</strong></a>` },
    { name: "Service", sortBy: (row) => row.service, cell: (row) => linked("services", row.service) },
    {
      name: "Status",
      main: true,
      sortBy: (row) => RANKS.indexOf(statusOf(row).kind),
      cell: (row) => html`<${Status} kind=${statusOf(row).kind} value=${marked(statusOf(row).value, pattern)} />`,
    },
    { name: "Address", sortBy: addressOf, cell: (row) => addresses(row, pattern) },
    { name: "Zone", rare: true, sortBy: (row) => row.zone, cell: (row) => row.zone && html`<span class="zone" title=${row.zone}>${marked(row.zone, pattern)}</span>` },
    { name: "Member", sortBy: (row) => row.owner, cell: (row) => linked("members", row.owner) },
    { name: "Tags", rare: true, cell: (row) => labels([...row.tags, ...pairs(row.metadata)], pattern, 2) },
    { name: "Weight", number: true, sortBy: (row) => row.weight, cell: (row) => row.weight },
    { name: "Age", sortBy: (row) => -Date.parse(row.registered_at), cell: (row) => html`<${Age} at=${row.registered_at} now=${now} />` },
    { name: "Actions", main: true, rare: true, cell: (row) => mayChangeInstances(row.service) && html`<${InstanceActions} instance=${row} />` },
    { name: "At", below: true, cell: (row) => whereabouts(row, pattern) },
    { name: "Why", below: true, cell: why },
  ];
}

/** The address of an instance, and its other ones if the search has found them. */
function addresses(row, pattern) {
  const main = addressOf(row);
  const line = (each) => html`<div><code>${marked(each, pattern)}</code></div>`;
  if (!pattern || pattern.test(main)) return line(main);
  const hosts = [row.address, row.ip ?? row.address];
  const all = hosts.flatMap((address) => [row.port, ...Object.values(row.ports)].map((port) => addressOf({ address, port })));
  return [main, ...[...new Set(all)].filter((each) => pattern.test(each))].map(line);
}

/** For phones: what the columns say that they leave out. */
function whereabouts(row, pattern) {
  const places = [row.service, addressOf(row), row.zone, row.owner].filter(Boolean).join(" · ");
  const hits = [...row.tags, ...pairs(row.metadata)].filter((each) => pattern?.test(each));
  return html`<span class="whereabouts">${marked(places, pattern)} ${labels(hits, pattern, 0)}</span>`;
}

export function addressOf({ address, port }) {
  if (!port) return address;
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** An instance that was `UP` may be gone if its peer cannot confirm it. */
export function statusOf({ status, verified, suspect, failing, ejected, no_calls: noCalls, checks = [] }) {
  if (status === "UP" && !verified) return { value: "UP, unverified", kind: "unverified" };
  if (status === "UP" && failing) return { value: "UP, failing", kind: "down" };
  if (status === "UP" && ejected) return { value: "UP, ejected", kind: "warn" };
  if (status === "UP" && suspect) return { value: "UP, suspect", kind: "warn" };
  if (status === "UP" && checks.some((check) => check.status === "warning")) return { value: "UP, warning", kind: "warn" };
  // A standby, or a version without a share, is intended.
  if (status === "UP" && noCalls) return { value: "UP, no calls", kind: "off" };
  return { value: status, kind: status.toLowerCase() };
}

/** Add to an instance why it gets no calls, from a response of /v1/no-calls. */
export function withNoCalls(instance, response) {
  const entry = response?.instances?.find(({ id, region }) => id === instance.id && region === (instance.region ?? null));
  return { ...instance, no_calls: entry?.reason };
}

function pairs(metadata) {
  return Object.entries(metadata).map(([key, value]) => `${key}=${value}`);
}

// As in peers/inputs/screen_texts.py.
const WARNING = /^(it is slow, |no response within |[A-Z]+ https?:\/\/\S+: [45]\d\d)[^:]*/;

/** The reasons for the status of an instance; the output of a passing check is none. */
export function why({ override, output, own_status: own, status, verified, suspect, failing_reason: failure, ejected, no_calls: noCalls, checks = [] }) {
  const until = override?.expires_at ? `, until ${moment(override.expires_at)}` : "";
  const failing = checks.filter((check) => check.status !== "passing");
  const hasPassed = own === "UP" || checks.some((check) => check.status === "passing" && check.output === output);
  const report = hasPassed ? output?.match(WARNING)?.[0] : output;
  return [
    override && html`<div>set by ${override.by}${until}${override.reason ? `: ${override.reason}` : ""}</div>`,
    failure && html`<div>${failure}</div>`,
    noCalls && html`<div>gets no calls, because ${noCalls}</div>`,
    ejected && html`<div>ejected by this peer's clients: ${ejected}</div>`,
    own !== status && html`<div class="quiet">it reports ${own}</div>`,
    ...failing.map((check) => html`<div>${check.name === "check" ? "its check" : `check ${check.name}`} is ${check.status}${check.output && `: ${check.output}`}</div>`),
    !failing.length && report && html`<div class="quiet">${report}</div>`,
    !verified && html`<div class="quiet">its peer cannot confirm it, so it may be gone</div>`,
    suspect && html`<div class="quiet">its peer is hard to reach, so it is a last resort</div>`,
  ];
}
