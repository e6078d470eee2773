// A member's page: what runs on this host, and is it well?
//
// All of it is what this peer knows; the page never asks the member itself.

import { html, useEffect, useState } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { isOutOfService, standing } from "../state/members.js";
import { inOrder } from "../state/order.js";
import { ask } from "../state/requests.js";
import { useSearch } from "../state/search.js";
import { Age, duration, moment, Status, useClock, useMesh } from "../parts/common.js";
import { Table } from "../parts/table.js";
import { EventList } from "./events.js";
import { CHECK_KINDS, InstanceTable, linkToInstance, statusOf } from "./instances.js";
import { clockFault, drainsOf, Forget, isGone, Maintenance, releaseOf } from "./member_facts.js";
import { Paths } from "./member_paths.js";

// The most that the peer gives at once; failing instances come first.
const MOST = 500;

export function Member({ about: name }) {
  const { info, members } = useMesh();
  const member = members.find((each) => each.name === name);
  return member ? html`<${Known} member=${member} info=${info} members=${members} />` : html`<${Unknown} name=${name} members=${members} />`;
}

function Heading({ name }) {
  return html`<a href=${link("members")}>Members</a><span class="quiet" aria-hidden="true">›</span>
    <h1><bdi>${name}</bdi></h1>`;
}

function Known({ member, info, members }) {
  const { name } = member;
  const { found: page, error } = useSearch("v1/instances", { member: name, limit: MOST });
  const isOwn = name === info.name;
  const { kind, text } = standing(member, info);
  return html`
    <div class="title">
      <${Heading} name=${name} />
      <${Status} value=${text} kind=${kind} />
      ${isOwn && html`<span class="tag">this peer</span>`}
      <div class="actions">
        ${isOwn && html`<${Maintenance} info=${info} />`} ${isGone(member) && html`<${Forget} member=${member} />`}
      </div>
    </div>
    <${Verdict} findings=${findings(member, info, members, page)} />
    <div class="member-columns">
      <div>
        ${(!isGone(member) || page?.found > 0) && html`<${Instances} name=${name} page=${page} error=${error} />`}
        ${isGone(member) && page && html`<${Ended} member=${member} shown=${page.found} />`}
        ${page?.found > 0 && html`<${Checks} member=${member} page=${page} />`}
        <${LatestEvents} name=${name} />
      </div>
      <div>
        <${Details} member=${member} info=${info} />
        <${Paths} member=${member} info=${info} members=${members} />
      </div>
    </div>
  `;
}

function Unknown({ name, members }) {
  const wanted = name.trim().toLowerCase();
  const similar = members.filter((each) => `${each.name}\n${each.address}`.toLowerCase().includes(wanted)).slice(0, 10);
  return html`
    <div class="title"><${Heading} name=${name} /></div>
    <${Verdict}
      findings=${[["off", "This peer knows no member of this name."], ["off", "Members are forgotten a day after they die or leave, or by an operator."]]}
    />
    ${similar.length > 0 &&
    html`<p class="member-links">Did you mean: ${similar.map((each) => html`<a href=${link("members", each.name)}>${each.name}</a> `)}</p>`}
    <${LatestEvents} name=${name} />
  `;
}

// The verdict

const KINDS = ["bad", "warn", "off", "good"];

function counted(count, noun) {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

/** Return all that is to say about a member as pairs of a colour and a sentence, the worst first. */
function findings(member, info, members, page) {
  const { status, since, maintenance, conflict } = member;
  const when = since ? ` since ${moment(since)}` : "";
  const isOwn = member.name === info.name;
  const cutOff = members.filter((each) => each.cut_off);
  const cause = cutOff.includes(member)
    ? `, together with ${counted(cutOff.length - 1, "other member")}: this looks like a partition, so it may still be running`
    : ": it has stopped, or the network to it is down";
  const found = [
    member.settled && ["off", `It has been gone${when}. Its death was harmless or is accepted, and needs no attention.`],
    status === "dead" && !member.settled && ["bad", `It has been unreachable${when}${cause}.`],
    status === "suspect" && ["warn", `It has been suspect${when}: it does not respond, and may soon be declared dead.`],
    status === "left" && ["off", `It left the mesh${since ? ` at ${moment(since)}` : ""}.`],
    conflict && ["bad", `Another process, at ${conflict}, claims its name. Give each peer a unique name.`],
    maintenance && [
      "off",
      html`It has been in maintenance since ${moment(maintenance.since)}, set by ${maintenance.by}${maintenance.reason && html`: <bdi>${maintenance.reason}</bdi>`}.
      ${" "}Lookups return none of its instances.
      ${!isOwn && !isGone(member) && html` To end this, run <code>gossamer maintenance off</code> on its host.`}`,
    ],
    member.drains?.length > 0 && [
      "off",
      html`Planned: <bdi>${drainsOf(member)}</bdi>. To end this, run <code>gossamer maintenance off --${member.drains[0]}</code>.`,
    ],
    ...(page ? ofInstances(member, page) : []),
    standing(member, info).state === "behind" && ["warn", "It was out of sync with this peer when they last compared, so lookups there may give different results."],
    !isGone(member) && member.path && ["warn", `The path between it and this peer has a fault: ${member.path}.`],
    !isGone(member) && clockFault(member) && ["warn", `Its clock is ${clockFault(member)}.`],
    isOwn && info.reasons.length > 0 && ["warn", html`Its responses may be out of date; <a href=${link()}>the overview</a> says why.`],
  ].filter(Boolean);
  if (!found.length) return [["good", wellSaid(page)]];
  return found.sort(([one], [other]) => KINDS.indexOf(one) - KINDS.indexOf(other));
}

function wellSaid(page) {
  if (!page) return "It is alive.";
  if (!page.found) return "It is alive, and has no instances.";
  return page.found === 1 ? "It is alive, and its instance is UP." : `It is alive, and all its ${counted(page.found, "instance")} are UP.`;
}

// By what the row of an instance shows, so that the verdict is never greener than a row.
const shownAs = (value) => (instance) => statusOf(instance).value === value;
const TROUBLES = [
  ["bad", "DOWN", shownAs("DOWN")],
  ["bad", "UP but failing", shownAs("UP, failing")],
  ["warn", "UP but unverified, and may be gone", shownAs("UP, unverified")],
  ["warn", "UP but suspect", shownAs("UP, suspect")],
  ["warn", "UP with a check warning", shownAs("UP, warning")],
  ["warn", "STARTING", shownAs("STARTING")],
  ["warn", "UNKNOWN", shownAs("UNKNOWN")],
  ["off", "out of service", ({ status }, member) => status === "OUT_OF_SERVICE" && !isOutOfService(member)],
];

function ofInstances(member, { instances, found }) {
  return TROUBLES.map(([kind, words, has]) => {
    const { length } = instances.filter((each) => has(each, member));
    if (!length) return null;
    if (found === 1) return [kind, `Its instance is ${words}.`];
    const least = found > instances.length && has(instances.at(-1), member) ? "At least " : "";
    return [kind, `${least}${length} of its ${counted(found, "instance")} ${length === 1 ? "is" : "are"} ${words}.`];
  });
}

function Verdict({ findings: [[kind, first], ...others] }) {
  return html`<div class=${`member-verdict ${kind}`} role="status">
    <p><strong>${first}</strong></p>
    ${others.map(([, sentence]) => html`<p>${sentence}</p>`)}
  </div>`;
}

// The cards

function Card({ title, beside, children }) {
  return html`<section class="card" aria-label=${title}>
    <header><h2>${title}</h2>${beside}</header>
    ${children}
  </section>`;
}

function Instances({ name, page, error }) {
  const all = page?.found > MOST ? `These are the worst ${MOST}; see all ${page.found.toLocaleString("en")}` : "Search them";
  return html`<${Card} title="Instances" beside=${page?.found > 0 && html`<a href=${link("instances", "", { member: name })}>${all}</a>`}>
    ${page?.found > 0
      ? html`<${InstanceTable} instances=${page.instances} hide=${["member", "zone", "weight"]} size=${10} />`
      : html`<p class="empty">${error ?? (page ? "No instance is registered at this member." : "Loading …")}</p>`}
  <//>`;
}

const CHECK_ORDER = Object.keys(CHECK_KINDS);

function Checks({ member, page: { instances, found } }) {
  const now = useClock(5000);
  const rows = instances.flatMap((instance) => (instance.checks ?? []).map((check) => ({ ...check, instance })));
  const counts = CHECK_ORDER.map((status) => [rows.filter((row) => row.status === status).length, status]);
  const summary = [
    counts.filter(([count]) => count).map((each) => each.join(" ")).join(", "),
    found > instances.length && `of the worst ${MOST} instances`,
    member.status !== "alive" && "as it last reported",
  ];
  const columns = [
    { name: "Check", main: true, sortBy: (row) => row.name, cell: (row) => row.name },
    { name: "Status", main: true, sortBy: (row) => CHECK_ORDER.indexOf(row.status), cell: (row) => html`<${Status} value=${row.status} kind=${CHECK_KINDS[row.status]} />` },
    { name: "Instance", main: true, sortBy: (row) => row.instance.id, cell: ({ instance }) => html`<a href=${linkToInstance(instance)}>${instance.id}</a>` },
    { name: "Service", sortBy: (row) => row.instance.service, cell: (row) => row.instance.service },
    { name: "For", number: true, sortBy: (row) => -Date.parse(row.since), cell: (row) => html`<${Age} at=${row.since} now=${now} />` },
    { name: "Output", below: true, cell: (row) => row.output },
  ];
  const keyOf = ({ instance, name }) => JSON.stringify([instance.service, instance.id, name]);
  return html`<${Card} title="Checks" beside=${rows.length > 0 && html`<span class="quiet">${summary.filter(Boolean).join(", ")}</span>`}>
    ${rows.length
      ? html`<${Table} caption="Checks" columns=${columns} rows=${rows} keyOf=${keyOf} sort="status" size=${10} prefix="check-" />`
      : html`<p class="quiet">${found > instances.length ? `These ${MOST}` : "Its"} instances have no health checks.</p>`}
  <//>`;
}

/** The instances that ended with a member.  Lookups do not have them any more, but the history has. */
function Ended({ member: { name, status }, shown }) {
  const { services } = useMesh();
  const [found, setFound] = useState(null);
  useEffect(() => {
    const ended = new AbortController();
    ask(`v1/events?${new URLSearchParams({ member: name, last: 2000 })}`, { signal: ended.signal }).then(
      ({ events }) => setFound({ rows: endedWith(events) }),
      (error) => ended.signal.aborted || setFound({ rows: [], error: error.message }),
    );
    return () => ended.abort();
  }, [name, status, shown]);
  if (!found || (shown && !found.rows.length)) return null;
  const upElsewhere = new Map(services.map((each) => [each.name, each.up - each.unverified]));
  const columns = [
    { name: "Service", main: true, cell: (row) => html`<a href=${link("services", row.service)}>${row.service}</a>` },
    {
      name: "Removed instances",
      main: true,
      cell: (row) => row.ends.map((end) => html`<div>${end.instance ? html`${end.instance} <code class="quiet">${end.address}</code>` : counted(end.count, "instance")}</div>`),
    },
    {
      name: "Elsewhere now",
      main: true,
      cell: ({ service }) => {
        const up = upElsewhere.get(service);
        return html`<${Status} value=${up ? `${up} UP` : "none UP"} kind=${up ? "good" : "bad"} />`;
      },
    },
  ];
  const none = "The history of this peer has no instance that was removed with it.";
  return html`<${Card} title="What ran there">
    ${found.rows.length
      ? html`<${Table} caption="What ran there" columns=${columns} rows=${found.rows} keyOf=${(row) => row.service} size=${20} prefix="ended-" />`
      : html`<p class="quiet">${found.error ?? none}</p>`}
  <//>`;
}

/** Return `{service, ends}` for the events of the instances that ended since a member's last return. */
function endedWith(events) {
  const begin = events.findLastIndex(({ kind, change }) => kind === "member" && ["joined", "returned"].includes(change));
  const ends = new Map();
  let isOver = false;
  for (const event of events.slice(begin + 1)) {
    isOver ||= event.kind === "member" && ["died", "left"].includes(event.change);
    // An instance with a lease ends later than its member, and for that reason.
    if (event.change !== "ended" || !(isOver || ["peer-died", "peer-left"].includes(event.why))) continue;
    ends.set(event.service, [...(ends.get(event.service) ?? []), event]);
  }
  return [...ends.keys()].sort(inOrder).map((service) => ({ service, ends: ends.get(service) }));
}

function Details({ member, info }) {
  const now = useClock(5000);
  const { since, zone, status, clock_offset: offset } = member;
  const release = releaseOf(member);
  const isOwn = member.name === info.name;
  const facts = [
    ["Address", html`<code>${member.address}</code>`],
    ["Zone", zone ? html`<a href=${link("members", "", { zone })}>${zone}</a>` : "none"],
    ["Release", html`<a href=${link("members", "", { release })}>${release}</a>${compared(member, info)}`],
    since && [
      isOwn ? "Started" : { alive: "Alive since", suspect: "Suspect since", dead: "Lost", left: "Left" }[status],
      `${moment(since)} (${duration((now - Date.parse(since)) / 1000)} ago)`,
    ],
    !isGone(member) && ["Clock", clockFault(member) || (offset === null ? "not compared yet" : "agrees with the mesh")],
    isOwn && ["Cluster", info.cluster],
    ...Object.entries(isOwn ? (info.addresses ?? {}) : {}).map(([front, all]) => all.length > 0 && [front === "xds" ? "xDS" : front.replace(/^(https?|dns)$|^./, (start) => start.toUpperCase()), html`<code>${all.join(", ")}</code>`]),
  ];
  return html`<${Card} title="Details">
    <dl class="facts">${facts.filter(Boolean).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>
  <//>`;
}

function compared(member, info) {
  if (releaseOf(member) === "unknown" || member.release === info.release || !info.release) return "";
  const isOlder = !member.release || inOrder(member.release, info.release) < 0;
  return `, ${isOlder ? "older" : "newer"} than this peer's ${info.release}`;
}

function LatestEvents({ name }) {
  return html`<${Card} title="Latest events" beside=${html`<a href=${link("events", "", { member: name })}>All its events</a>`}>
    <${EventList} member=${name} most=${10} />
  <//>`;
}
