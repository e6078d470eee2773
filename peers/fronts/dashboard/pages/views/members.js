// The list of members, as this peer sees them.

import { html, useMemo } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { byServer, standing, STANDINGS, titleOf, workersOf } from "../state/members.js";
import { inOrder } from "../state/order.js";
import { Age, Status, useClock, useMesh } from "../parts/common.js";
import { Choice, Filters, Search } from "../parts/filters.js";
import { Table } from "../parts/table.js";
import { Forget, isGone, Maintenance, milliseconds, releaseOf, remarks } from "./member_facts.js";

const WORST_FIRST = ["dead", "suspect", "behind", "maintenance", "new", "synced", "gone", "left"];

/** Return a member with what the list shows of it; this is done once, and not for each typed letter. */
function toRow(member, info) {
  const { state, kind, text } = standing(member, info);
  const release = releaseOf(member);
  const said = remarks(member);
  const states = new Set([!member.settled && member.status, state === "new" ? "alive" : state, (member.maintenance || member.drains?.length > 0) && "maintenance"]);
  const words = [member.name, member.server?.id, member.services, member.address, member.zone, release, member.status, text, said].join("\n").toLowerCase();
  // Among those in sync, one with a remark or a failing instance comes first.
  const rank = WORST_FIRST.indexOf(kind === "good" ? "synced" : state) - (said || member.failing ? 0.5 : 0);
  return { member, kind, text, release, said, states, words, rank };
}

function matching(rows, { q = "", status, zone, release }) {
  const words = q.toLowerCase().split(/\s+/);
  return rows.filter(
    (row) =>
      (!status || row.states.has(status)) &&
      (!zone || row.member.zone === zone) &&
      (!release || row.release === release) &&
      words.every((word) => row.words.includes(word)),
  );
}

/** Return the rows with one for each web server, as far as its members have the same release and remarks. */
function grouped(rows, info) {
  const plain = new Map(rows.map((row) => [row.member, row]));
  const state = (member) => [plain.get(member).release, plain.get(member).said];
  return byServer([...plain.keys()], info, state).map((member) => plain.get(member) ?? toRow(member, info));
}

/** Return the options of the filters, each with its number of members. */
function optionsOf(rows) {
  const counted = (values) => {
    const counts = new Map();
    for (const value of values) if (value) counts.set(value, (counts.get(value) ?? 0) + 1);
    return [...counts]
      .map(([value, count]) => [value, count.toLocaleString("en")])
      .sort(([one], [other]) => inOrder(one, other));
  };
  const plain = (values) => counted(values).map(([value, count]) => [value, `${value} (${count})`]);
  const states = new Map(counted(rows.flatMap((row) => [...row.states])));
  return {
    status: WORST_FIRST.map((state) => [state === "new" ? "alive" : state, STANDINGS[state].text]).map(
      ([value, text]) => [value, `${text} (${states.get(value) ?? 0})`],
    ),
    zone: plain(rows.map((row) => row.member.zone)),
    release: plain(rows.map((row) => row.release)),
    workers: rows.some((row) => row.member.server) ? [["each", "one by one"]] : [],
  };
}

export function Members() {
  const { info, members } = useMesh();
  const [query] = useQuery();
  const now = useClock(5000);
  const all = useMemo(() => members.map((member) => toRow(member, info)), [members, info]);
  const options = useMemo(() => optionsOf(all), [all]);
  const found = useMemo(() => matching(all, query), [all, query]);
  const rows = useMemo(() => (query.workers ? found : grouped(found, info)), [found]);
  const columns = [
    {
      name: "Name",
      main: true,
      sortBy: ({ member }) => member.name,
      cell: ({ member }) => html`<${Name} member=${member} />${member.name === info.name && html` <span class="tag">this peer</span>`}`,
    },
    { name: "Status", main: true, sortBy: (row) => row.rank, cell: (row) => html`<${Status} value=${row.text} kind=${row.kind} />` },
    { name: "Zone", rare: true, sortBy: ({ member }) => member.zone, cell: ({ member }) => member.zone },
    { name: "Address", sortBy: ({ member }) => member.address, cell: ({ member }) => html`<code>${member.address}</code>` },
    { name: "Release", sortBy: ({ member }) => member.release, cell: (row) => row.release },
    { name: "Instances", main: true, number: true, sortBy: ({ member }) => member.instances, cell: ({ member }) => member.instances.toLocaleString("en") },
    { name: "Failing", main: true, number: true, rare: true, sortBy: ({ member }) => -member.failing, cell: failingLink },
    { name: "Round trip", number: true, rare: true, sortBy: roundTrip, cell: (row) => milliseconds(roundTrip(row)) },
    {
      name: "Status for",
      key: "age",
      number: true,
      sortBy: ({ member }) => member.since && -Date.parse(member.since),
      cell: ({ member }) => html`<${Age} at=${member.since} now=${now} />`,
    },
    { name: "Remarks", below: true, cell: (row) => row.said },
    { name: "Actions", rare: true, cell: ({ member }) => isGone(member) && !member.workers && html`<${Forget} member=${member} small />` },
  ];
  return html`
    <div class="title">
      <h1>Members</h1>
      <p class="quiet" role="status">
        ${found.length < all.length && `${found.length.toLocaleString("en")} of `}${all.length.toLocaleString("en")}
      </p>
      <div class="actions"><${Maintenance} info=${info} /></div>
    </div>
    <section class="card">
      <${Filters}>
        <${Search} label="Search members" placeholder="Search names and addresses" />
        <${Choice} name="status" label="Status" options=${options.status} />
        <${Choice} name="zone" label="Zone" options=${options.zone} />
        <${Choice} name="release" label="Release" options=${options.release} />
        <${Choice} name="workers" label="Workers" all="by server" options=${options.workers} />
      <//>
      ${rows.length
        ? html`<${Table} caption="Members" columns=${columns} rows=${rows} keyOf=${(row) => row.member.name} sort="status" />`
        : html`<p class="empty">No member matches.</p>`}
    </section>
  `;
}

/** A member's name leads to its page, and that of a web server to the list of its members. */
function Name({ member }) {
  const href = member.workers ? link("members", "", { q: member.server.id, workers: "each" }) : link("members", member.name);
  const details = [...(member.services ?? []), workersOf(member)].filter(Boolean).join(", ");
  return html`<a href=${href}><bdi>${titleOf(member)}</bdi></a>${details && html` <bdi class="quiet">(${details})</bdi>`}`;
}

function failingLink({ member: { name, failing } }) {
  if (!failing) return null;
  return html`<a href=${link("members", name)}><${Status} value=${`${failing.toLocaleString("en")} failing`} kind="down" /></a>`;
}

/** The last round trip to a member that is gone says nothing about today. */
function roundTrip({ member }) {
  return isGone(member) ? null : member.rtt;
}
