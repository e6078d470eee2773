// The regions, the services of one of them, and the instances that other regions have of a service.
//
// What other regions export can only be read here.

import { html } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { usePolled } from "../state/polled.js";
import { ask, pathOf, send } from "../state/requests.js";
import { mayOperate } from "../state/rights.js";
import { Changed } from "../parts/actions.js";
import { confirm, duration, milliseconds, Reasons, Status, StatusBar, useMesh } from "../parts/common.js";
import { Filters, Search } from "../parts/filters.js";
import { Table } from "../parts/table.js";
import { addressOf, statusOf, withNoCalls } from "./instances.js";
import { otherRegions, stateOf } from "./region_picture.js";

// In milliseconds.  These lists come whole, so they are loaded less often than numbers.
const LISTS = 5000;
const NAMED = 5;
const DOUBT = "This may be out of date or incomplete:";

const regionLink = (name) => html`<a class="name" href=${link("regions", name)}>${name}</a>`;

function remarksOn({ name, reasons, failed_over: services = [] }) {
  const texts = reasons.map(({ text }) => text);
  if (!services.length) return texts;
  const more = services.length > NAMED ? ` and ${services.length - NAMED} more` : "";
  return [...texts, `Failed over to region ${name}: ${services.slice(0, NAMED).join(", ")}${more}`];
}

const REGION_COLUMNS = [
  { name: "Region", main: true, sortBy: (row) => row.name, cell: (row) => html`${regionLink(row.name)} ${row.own && html`<span class="tag">this region</span>`}` },
  { name: "State", main: true, sortBy: (row) => stateOf(row).value, cell: (row) => html`<${Status} ...${stateOf(row)} />` },
  { name: "Round trip", main: true, number: true, sortBy: (row) => row.rtt, cell: (row) => !row.own && row.rtt != null && milliseconds(row.rtt) },
  { name: "Age", number: true, sortBy: (row) => row.age, cell: (row) => !row.own && row.age != null && duration(row.age) },
  { name: "Services", number: true, sortBy: (row) => row.services, cell: (row) => row.services.toLocaleString("en") },
  { name: "Instances", number: true, sortBy: (row) => row.instances, cell: (row) => row.instances.toLocaleString("en") },
  { name: "Bridges", cell: (row) => row.bridges.join(", ") },
  { name: "Actions", rare: true, cell: (row) => row.status === "lost" && row.instances > 0 && html`<${GiveUp} ...${row} />` },
  { name: "Why", below: true, cell: (row) => remarksOn(row).map((text) => html`<div>${text}</div>`) },
];

export function Regions() {
  const { regions = [] } = useMesh().info;
  return html`<h1>Regions</h1>
    <section class="card" aria-label="Regions">
      ${regions.length > 0 && html`<${Table} caption="Regions" columns=${REGION_COLUMNS} rows=${regions} keyOf=${(row) => row.name} />`}
      ${regions.length < 2 && html`<p class="empty">No other region is known. Peers that run with <code>--bridge</code> connect regions.</p>`}
    </section>`;
}

function GiveUp({ name, instances }) {
  const giveUp = () => {
    let seen = instances;
    const act = async () => {
      const present = (await ask("v1/regions")).regions.find((each) => each.name === name)?.instances ?? 0;
      const hasGrown = present > seen;
      seen = present;
      if (hasGrown) throw new Changed(`It has ${present.toLocaleString("en")} instances now.`);
      // The peer refuses a region that has returned.
      await send("POST", pathOf("regions", name, "accept-loss"));
    };
    confirm({
      title: `Drop ${name}`,
      text: `All peers of this region drop its ${instances.toLocaleString("en")} instances. If it returns, they return too.`,
      verb: "Drop it",
      act,
    });
  };
  return mayOperate() && html`<div class="actions"><button class="small" onClick=${giveUp}>Drop</button></div>`;
}

const SERVICE_COLUMNS = [
  { name: "Service", sortBy: (row) => row.name, cell: ({ name }) => html`<a class="name" href=${link("services", name)}><bdi>${name}</bdi></a>` },
  {
    name: "Instances",
    number: true,
    sortBy: (row) => row.instances,
    cell: (row) => html`<div class="share"><span>${row.up} of ${row.instances} UP</span><${StatusBar} service=${row} /></div>`,
  },
];

export function Region({ about: name }) {
  const region = useMesh().info.regions?.find((each) => each.name === name);
  const found = usePolled(`v1/services?${new URLSearchParams({ namespace: "*", region: name })}`, LISTS, region?.status);
  const [{ q = "" }] = useQuery();
  const unverified = new Map(Object.entries(found?.unverified ?? {}));
  const rows = found?.services
    ?.filter((each) => each.name.toLowerCase().includes(q.trim().toLowerCase()))
    .map((each) => ({ ...each, unverified: unverified.get(each.name) ?? 0 }));
  return html`<div class="title">
      <a href=${link("regions")}>Regions</a><span class="quiet" aria-hidden="true">›</span>
      <h1><bdi>${name}</bdi></h1>
      ${region && html`<${Status} ...${stateOf(region)} />`}
    </div>
    <${Reasons} reasons=${found?.reasons ?? []} title=${DOUBT} />
    <section class="card" aria-label=${`Services of ${name}`}>
      <${Filters}><${Search} label="Search service names" /><//>
      ${rows?.length
        ? html`<${Table} caption=${`Services of ${name}`} columns=${SERVICE_COLUMNS} rows=${rows} keyOf=${(row) => row.name} />`
        : html`<p class="empty">${found?.error ?? (found ? "No service matches." : "Loading …")}</p>`}
    </section>`;
}

const INSTANCE_COLUMNS = [
  { name: "Region", main: true, sortBy: (row) => row.region, cell: (row) => regionLink(row.region) },
  { name: "Instance", main: true, sortBy: (row) => row.id, cell: (row) => html`<strong class="name"><bdi>${row.id}</bdi></strong>` },
  { name: "Status", main: true, sortBy: (row) => statusOf(row).value, cell: (row) => html`<${Status} ...${statusOf(row)} />` },
  {
    name: "Address",
    sortBy: addressOf,
    cell: (row) => html`<code>${addressOf(row)}</code> ${row.routed === false && html`<span class="tag" title="This region cannot call it.">not routed</span>`}`,
  },
  { name: "Zone", rare: true, sortBy: (row) => row.zone, cell: (row) => row.zone },
  { name: "Member", sortBy: (row) => row.owner, cell: (row) => row.owner },
  { name: "Why", below: true, cell: (row) => row.no_calls && `gets no calls, because ${row.no_calls}` },
];

/** The card on the page of a service; a mesh without other regions asks for nothing. */
export function InOtherRegions({ service }) {
  const others = otherRegions(useMesh().info);
  return others.length > 0 && html`<${Imported} service=${service} others=${others} />`;
}

function Imported({ service, others }) {
  const path = pathOf("services", service);
  const states = others.map(({ status }) => status).join();
  const found = usePolled(`${path}?all&portless&region=*`, LISTS, states);
  const called = usePolled(`${path}?region=@failover`, LISTS, states)?.instances?.[0]?.region;
  const noCalls = usePolled(`${pathOf("no-calls", service)}?region=*`, LISTS, states);
  const isOther = (name) => others.some((each) => each.name === name);
  const rows = found?.instances?.filter(({ region }) => isOther(region)).map((row) => withNoCalls(row, noCalls));
  if (!rows?.length) return null;
  return html`<section class="card" aria-labelledby="regions-title">
    <header>
      <h2 id="regions-title">In other regions</h2>
      ${isOther(called) && html`<${Status} kind="warn" value=${`calls fail over to ${called}`} />`}
    </header>
    <${Reasons} reasons=${found.reasons.filter(({ code }) => code.startsWith("region-"))} title=${DOUBT} />
    <${Table} caption=${`Instances of ${service} in other regions`} columns=${INSTANCE_COLUMNS} rows=${rows} size=${10} prefix="regions-"
      keyOf=${(row) => `${row.region} ${row.id}`} />
  </section>`;
}
