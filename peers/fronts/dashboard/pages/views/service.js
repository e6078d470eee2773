// The page of one service.
//
// It loads numbers and one page of instances, so it costs the same for 5 instances and for 5,000.

import { html, useMemo } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { inOrder } from "../state/order.js";
import { usePolled } from "../state/polled.js";
import { pathOf } from "../state/requests.js";
import { searchOf, useSearch } from "../state/search.js";
import { TimeChart } from "../parts/chart.js";
import { moment, NoCalls, Reasons, Status, StatusBar, useMesh } from "../parts/common.js";
import { Choice, Filters, Search } from "../parts/filters.js";
import { Calls } from "./calls.js";
import { EventList } from "./events.js";
import { InstanceTable } from "./instances.js";
import { otherRegions } from "./region_picture.js";
import { InOtherRegions } from "./regions.js";
import { Traffic } from "./traffic.js";

// Few, so that what comes below the instances stays near.
const ROWS = 20;
const SORTS = ["instance", "status", "address", "zone", "member", "weight", "age"];
// The zones that you see without scrolling their list.
const IN_SIGHT = 4;
// In milliseconds.
const NUMBERS = 2000;
const STEP = 10_000;
const HOUR = 3_600_000;

export function Service({ about: name }) {
  const [query] = useQuery();
  const page = Math.min(Math.max(parseInt(query.page) || 1, 1), 1e6);
  const search = useSearch("v1/instances", { ...searchOf(query, SORTS), service: name, within: "", limit: ROWS, offset: (page - 1) * ROWS });
  const summary = usePolled(pathOf("summary", name), NUMBERS, search.found);
  const history = usePolled(pathOf("counts", name), STEP, JSON.stringify(summary?.zones));
  const total = summary?.zones && sum(summary.zones);
  const isThere = total?.instances > 0;
  const title = html`<div class="title">
    <a href=${link("services")}>Services</a><span class="quiet" aria-hidden="true">›</span>
    <h1><bdi>${name}</bdi></h1>
    ${isThere && html`<${Health} ...${total} />`}
    ${summary?.no_calls > 0 && html`<${NoCalls} count=${summary.no_calls} />`}
  </div>`;
  if (summary?.error) return html`${title}<p class="notice">${summary.error}</p>`;
  if (!summary || (!isThere && !history)) return html`${title}<p class="quiet">Loading …</p>`;
  const hasHistory = isThere || history.points?.length > 0;
  return html`
    ${title}
    <${Reasons} reasons=${summary.reasons} title="This may be out of date or incomplete:" />
    ${!isThere && html`<${Absent} name=${name} meant=${summary.meant} last=${history.points?.at(-1)} />`}
    <div class="service-cards">
      ${isThere && html`<${Zones} name=${name} zones=${summary.zones} />`}
      ${hasHistory && html`<${LastHour} history=${history} />`}
      <${Traffic} service=${name} />
    </div>
    ${isThere && html`<${Instances} name=${name} search=${search} zones=${summary.zones} total=${total} ejected=${summary.ejected} />`}
    <${InOtherRegions} service=${name} />
    <div class="service-cards">
      <section class="card calls" aria-labelledby="calls-title">
        <h2 id="calls-title">How to call it</h2>
        <${Calls} service=${name} scheme=${summary.scheme} />
      </section>
      <section class="card service-events" aria-labelledby="events-title">
        <header>
          <h2 id="events-title">Events</h2>
          <a class="small" href=${link("events", "", { service: name })}>All its events</a>
        </header>
        <${EventList} service=${name} most=${8} />
      </section>
    </div>
  `;
}

/** Return the numbers of some zones together, as a list of services has them. */
function sum(zones) {
  const statuses = Object.create(null);
  for (const [status, count] of zones.flatMap((zone) => Object.entries(zone.statuses))) statuses[status] = (statuses[status] ?? 0) + count;
  const add = (numbers) => numbers.reduce((one, other) => one + other, 0);
  const total = (name) => add(zones.map((zone) => zone[name] ?? 0));
  return { statuses, up: statuses.UP ?? 0, instances: add(Object.values(statuses)), unverified: total("unverified"), failing: total("failing") };
}

function number(value) {
  return value.toLocaleString("en");
}

function Health({ up, instances, unverified, failing = 0 }) {
  const kind = up === failing ? "bad" : up < instances || unverified || failing ? "warn" : "good";
  const marks = Object.entries({ failing, unverified }).map(([mark, count]) => (count ? `, ${number(count)} ${mark}` : ""));
  return html`<${Status} kind=${kind} value=${`${number(up)} of ${number(instances)} UP${marks.join("")}`} />`;
}

function Absent({ name, meant, last }) {
  const where = otherRegions(useMesh().info).length ? " in this region" : "";
  return html`<div class=${`notice ${last ? "bad" : ""}`}>
    <strong>No instance of this service is registered${where}.</strong>${" "}
    ${last && !last.instances ? `The last one was removed at ${moment(last.at)}.` : "This peer has seen none in the last hour."}${" "}
    ${meant
      ? html`Did you mean <a href=${link("services", meant)}>${meant}</a>?`
      : !last && html`<a href=${link("services", "", { q: name.split("/").at(-1) })}>Search all namespaces for this name.</a>`}
  </div>`;
}

function Zones({ name, zones }) {
  const rows = zones.map((each) => ({ zone: each.zone, ...sum([each]) }));
  const share = ({ up, unverified, instances }) => (up - unverified) / instances;
  // Where not all zones are in sight, the worst come first.
  rows.sort((one, other) => (rows.length > IN_SIGHT && share(one) - share(other)) || inOrder(one.zone ?? "", other.zone ?? ""));
  return html`<section class="card" aria-labelledby="zones-title">
    <header>
      <h2 id="zones-title">Instances by zone</h2>
      ${rows.length > IN_SIGHT && html`<span class="quiet small">${rows.length} zones, worst first</span>`}
    </header>
    <ul class="service-zones" tabindex=${rows.length > IN_SIGHT ? 0 : null}>
      ${rows.map(
        (row) => html`<li key=${row.zone}>
          ${row.zone ? html`<a href=${link("services", name, { zone: row.zone })}>${row.zone}</a>` : html`<span class="quiet">no zone</span>`}
          <${Health} ...${row} />
          <${StatusBar} service=${row} />
        </li>`,
      )}
    </ul>
  </section>`;
}

function LastHour({ history }) {
  const { times, series } = useMemo(() => linesOf(history), [history]);
  return html`<section class="card last-hour" aria-labelledby="hour-title">
    <h2 id="hour-title">In the last hour</h2>
    <${TimeChart} label="Instances" counts times=${times} series=${series} height=${150} empty=${history?.error ?? "Loading …"} />
  </section>`;
}

/** The peer sends only changes; a value every ten seconds between them gives the pointer something to read. */
function linesOf(history) {
  const points = history?.points ?? [];
  const now = Date.parse(history?.now);
  const values = new Map();
  points.forEach((point, place) => {
    const from = Math.max(Date.parse(point.at), now - HOUR);
    const until = place + 1 < points.length ? Date.parse(points[place + 1].at) : now;
    values.set(from, point);
    for (let at = from - (from % STEP) + STEP; at < until; at += STEP) values.set(at, point);
    if (place + 1 === points.length && now > from) values.set(now, point);
  });
  const line = (name, field, look) => ({ name, values: [...values.values()].map((point) => point[field]), ...look });
  const series = [
    line("UP", "up", { colour: "--good", filled: true }),
    points.some((point) => point.unverified) && line("UP, unverified", "unverified", { colour: "--warn", filled: true }),
    line("registered", "instances", { colour: "--off", dashed: true }),
  ];
  return { times: [...values.keys()], series: series.filter(Boolean) };
}

function Instances({ name, search: { found, asked, error, isBusy }, zones, total, ejected = [] }) {
  const causeOf = ({ id, region = null }) => ejected.find((other) => other.id === id && other.region === region)?.cause;
  const instances = useMemo(() => found?.instances.map((row) => ({ ...row, ejected: causeOf(row) })), [found, JSON.stringify(ejected)]);
  const statuses = [...Object.keys(total.statuses).sort(), ...(total.unverified ? ["unverified"] : [])];
  return html`<section class="card" aria-labelledby="instances-title" aria-busy=${String(isBusy)}>
    <h2 id="instances-title" class="unseen">Instances</h2>
    <${Filters}>
      <${Search} label="Search in ids, addresses, tags and metadata" />
      <${Choice} name="status" label="Status" options=${statuses} />
      <${Choice} name="zone" label="Zone" options=${zones.map(({ zone }) => zone).filter(Boolean).sort(inOrder)} />
      <p class="quiet small" role="status">${found && `${number(found.found)} of ${number(Math.max(found.found, total.instances))} instances`}</p>
    <//>
    ${error
      ? html`<p class="notice">${error}</p>`
      : found?.found
        ? html`<${InstanceTable} caption=${`Instances of ${name}`} instances=${instances} total=${found.found}
            size=${ROWS} words=${asked.q ?? ""} hide=${["service"]} />`
        : html`<p class="empty">${found ? "No instance matches." : "Loading …"}</p>`}
  </section>`;
}
