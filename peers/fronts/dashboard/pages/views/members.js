// The members of the mesh, as this peer sees them.

import { html, useState } from "../vendor/htm-preact.js";
import { pathOf, send } from "../state/requests.js";
import { GONE, groupByDigest } from "../state/mesh.js";
import { Age, confirm, Status, Table, useClock, useMesh } from "../parts/common.js";

const SIGNS = { dead: "✕", left: "○" };

/** The colour and the letter of members with the same records; members that died or left have a sign. */
export function DigestMark({ place, root }) {
  if (GONE.includes(root)) return html`<span class="root-mark">${SIGNS[root]}</span>`;
  return html`<span class=${`root-mark root-${place % 6}`}>◆ ${String.fromCharCode(65 + (place % 26))}</span>`;
}

export function Members() {
  const { info, members } = useMesh();
  const now = useClock(5000);
  const [wanted, setWanted] = useState("");
  const places = new Map();
  groupByDigest(members, info.root).forEach(([, group], place) => {
    for (const member of group) places.set(member.name, place);
  });
  const rows = members.filter((member) => !wanted || member.status === wanted);
  const columns = [
    { name: "Digest", cell: (row) => html`<${DigestMark} root=${row.status} place=${places.get(row.name)} />` },
    { name: "Name", cell: (row) => html`<strong>${row.name}</strong>${row.name === info.name && " (this peer)"}` },
    { name: "Status", cell: (row) => html`<${Status} value=${row.status} />` },
    { name: "For", cell: (row) => html`<${Age} at=${row.since} now=${now} />` },
    { name: "Address", cell: (row) => html`<code>${row.address}</code>` },
    { name: "Zone", rare: true, cell: (row) => row.zone },
    { name: "Round trip", number: true, cell: (row) => row.rtt !== null && `${(row.rtt * 1000).toFixed(1)} ms` },
    { name: "Instances", number: true, cell: (row) => row.instances },
    { name: "Release", cell: (row) => row.version },
    { name: "Remarks", rare: true, cell: remarks },
    { name: "Actions", rare: true, cell: forget },
  ];
  return html`
    <h1>Members</h1>
    <section class="card">
      <div class="filters">
        <label
          >Status
          <select value=${wanted} onChange=${(event) => setWanted(event.target.value)}>
            <option value="">all</option>
            ${["alive", "suspect", "dead", "left"].map((status) => html`<option>${status}</option>`)}
          </select>
        </label>
        <${Maintenance} info=${info} />
        <p class="quiet small">Members with the same letter have the same records.</p>
      </div>
      <${Table} caption="Members" columns=${columns} rows=${rows} keyOf=${(row) => row.name} />
    </section>
  `;
}

/** Take all instances of this peer out of service, or back. */
function Maintenance({ info }) {
  const begin = (reason) => send("PUT", "v1/maintenance", { body: reason ? { reason } : {} });
  const end = () => send("DELETE", "v1/maintenance");
  const { maintenance } = info;
  const change = maintenance
    ? {
        title: `End the maintenance of ${info.name}`,
        text: "Its instances are what their services say again.",
        verb: "End it",
        act: async () => {
          await end();
          return () => begin(maintenance.reason);
        },
      }
    : {
        title: `Take ${info.name} out of service`,
        text: "Consumers find none of its instances, until you end the maintenance. The peer goes on.",
        verb: "Take it out",
        fields: [{ name: "reason", label: "Reason, for the others", maxlength: 200 }],
        act: async ({ reason }) => {
          await begin(reason);
          return end;
        },
      };
  return html`<button onClick=${() => confirm(change)}>
    ${maintenance ? "End the maintenance of this peer" : "Take this peer out of service"}
  </button>`;
}

function remarks(member) {
  const said = [
    member.maintenance && `out of service${member.maintenance.reason ? `: ${member.maintenance.reason}` : ""}`,
    member.path && `${member.path}${member.path_way ? ` (${member.path_way} it)` : ""}`,
    member.conflict && `another process at ${member.conflict} wants its name`,
    Math.abs(member.clock_offset ?? 0) > 5 &&
      `its clock is ${Math.abs(member.clock_offset).toFixed(0)} s ${member.clock_offset > 0 ? "ahead" : "behind"}`,
  ];
  return said.filter(Boolean).join("; ");
}

function forget(member) {
  if (member.status !== "dead" && member.status !== "left") return null;
  const ask = () =>
    confirm({
      title: `Forget ${member.name}`,
      text: "All peers drop it and the instances that were registered at it. If it lives, it comes back.",
      verb: "Forget it",
      finish: (how) => send("DELETE", pathOf("members", member.name), how),
    });
  return html`<button class="small" onClick=${ask}>Forget</button>`;
}
