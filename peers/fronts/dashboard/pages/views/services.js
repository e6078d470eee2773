// The list of services.

import { html } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { PAGE, searchOf, useSearch } from "../state/search.js";
import { NoCalls, Status, StatusBar } from "../parts/common.js";
import { FoundList, labels, marked, patternOf, useColumns } from "../parts/found.js";
import { Table } from "../parts/table.js";
import { brief, useTraffic } from "./traffic.js";

const FIELDS = { meta: "metadata", id: "instance" };

export function Services() {
  const [query] = useQuery();
  const search = useSearch("v1/instances/by-service", searchOf(query, ["service", "health", "instances", "zones"]));
  const traffic = useTraffic();
  const { found, asked } = search;
  const rules = JSON.stringify([...traffic].map(([name, each]) => [name, each.value]));
  const columns = useColumns(() => columnsOf(asked, traffic), [asked, rules]);
  return html`<${FoundList} title="Services" other="instances" search=${search}>
    <${Table} caption="Services" columns=${columns} rows=${found?.services} total=${found?.found} size=${PAGE} sort="health" keyOf=${(row) => row.name} />
  <//>`;
}

function columnsOf(asked, traffic) {
  const pattern = patternOf(asked.q);
  // The peer sorts.
  const sortBy = true;
  return [
    { name: "Service", main: true, sortBy, cell: ({ name }) => html`<a class="name" href=${link("services", name)}>${marked(name, pattern)}</a>` },
    { name: "Health", main: true, sortBy, cell: health },
    {
      name: "Instances",
      main: true,
      number: true,
      sortBy,
      cell: (row) => html`<div class="share"><span>${row.up} of ${row.instances} UP</span><${StatusBar} service=${row} /></div>`,
    },
    { name: "Zones", rare: true, sortBy, cell: (row) => row.zone_count > 0 && html`<div class="zones">${labels(row.zones, pattern, 3, row.zone_count)}</div>` },
    { name: "Tags", rare: true, cell: (row) => labels(row.tags, pattern, 4, row.tag_count) },
    { name: "Traffic rules", rare: true, cell: ({ name }) => traffic.has(name) && html`<code>${brief(traffic.get(name))}</code>` },
    { name: "Found in", below: true, cell: (row) => reason(row, asked, pattern) },
  ];
}

/** What is wrong with a service, the worst first. */
function health({ up, instances, unverified, failing, no_calls: noCalls, statuses }) {
  const isHealthy = up === instances && !unverified && !failing;
  const { UP, DOWN, ...others } = statuses;
  const counts = Object.entries({ DOWN, failing, unverified, ...others }).filter(([, count]) => count);
  return html`<div class="health">
    ${isHealthy && html`<${Status} kind="good" value="healthy" />`}
    ${up === 0 && html`<strong class="none-up">none UP</strong>`}
    ${counts.map(([status, count]) => html`<${Status} kind=${status === "failing" ? "bad" : status} value=${`${count} ${status}`} />`)}
    ${noCalls > 0 && html`<${NoCalls} count=${noCalls} />`}
  </div>`;
}

/** Which instances of a service match, and by what; nothing if its name says it. */
function reason({ name, instances, matching, matches }, { q, status, zone, tag, member }, pattern) {
  const fields = matches.filter(({ field }) => field !== "service");
  if (!fields.length && matching === instances) return false;
  return html`<a class="matching" href=${link("instances", "", { service: name, q, status, zone, tag, member })}
      >${matching} of ${instances} ${instances === 1 ? "instance" : "instances"}</a
    >
    ${fields.map(
      ({ field, value }) => html`<span class="match">${FIELDS[field] ?? field} <span class="tag" title=${value}>${marked(value, pattern)}</span></span> `,
    )}`;
}
