// What the list of members and a member's page share: words for its facts, and the actions on it.

import { html } from "../vendor/htm-preact.js";
import { pathOf, send } from "../state/requests.js";
import { confirm } from "../parts/actions.js";

export function isGone({ status }) {
  return status === "dead" || status === "left";
}

/** A member that this peer has only heard of names no release. */
export function releaseOf({ release }) {
  return release ?? "unknown";
}

export function milliseconds(seconds) {
  return typeof seconds === "number" ? `${(seconds * 1000).toFixed(seconds < 0.01 ? 1 : 0)} ms` : null;
}

const WAYS = { to: ", for packets to it", from: ", for packets from it" };

export function pathFault({ path, path_way: way }) {
  return path && path + (WAYS[way] ?? "");
}

// In seconds: a smaller difference is not worth a remark.
const SKEW = 5;

export function clockFault({ clock_offset: offset }) {
  return Math.abs(offset) > SKEW && `${Math.abs(offset).toFixed(0)} s ${offset > 0 ? "ahead" : "behind"}`;
}

/** Return the drains that cover a member or its instances; empty if there are none. */
export function drainsOf({ drains, drained, instances }) {
  if (!drains?.length) return "";
  return `${drained < instances ? `${drained} of ${instances} instances ` : ""}drained with ${drains.join(", ")}`;
}

/** Return in one line what is unusual about a member, apart from its status. */
export function remarks(member) {
  const { maintenance, conflict } = member;
  const said = [
    maintenance && `in maintenance${maintenance.reason ? `: ${maintenance.reason}` : ""}`,
    drainsOf(member),
    member.path && `path: ${pathFault(member)}`,
    conflict && `another process at ${conflict} claims its name`,
    clockFault(member) && `its clock is ${clockFault(member)}`,
  ];
  return said.filter(Boolean).join("; ");
}

/** Take all instances of this peer out of service, or back; no peer can do this for another one. */
export function Maintenance({ info }) {
  const begin = (reason) => send("PUT", "v1/maintenance", { body: reason ? { reason } : {} });
  const end = () => send("DELETE", "v1/maintenance");
  const { maintenance } = info;
  const change = maintenance
    ? {
        title: `End the maintenance of ${info.name}`,
        text: "Its instances get the status that their services report again.",
        verb: "End maintenance",
        act: async () => {
          await end();
          return () => begin(maintenance.reason);
        },
      }
    : {
        title: `Take ${info.name} out of service`,
        text: "Lookups return none of its instances, until you end the maintenance. The peer keeps running.",
        verb: "Take it out",
        fields: [{ name: "reason", label: "Reason, for other operators", maxlength: 200 }],
        act: async ({ reason }) => {
          await begin(reason);
          return end;
        },
      };
  return html`<button onClick=${() => confirm(change)}>
    ${maintenance ? "End the maintenance of this peer" : "Take this peer out of service"}
  </button>`;
}

export function Forget({ member: { name }, small }) {
  const ask = () =>
    confirm({
      title: `Forget ${name}`,
      text: "All peers drop it and the instances that were registered at it. If it is still running, it comes back.",
      verb: "Forget it",
      finish: (how) => send("DELETE", pathOf("members", name), how),
    });
  return html`<button class=${small ? "small" : ""} aria-label=${`Forget ${name}`} onClick=${ask}>Forget</button>`;
}
