// What the list of members and a member's page share: words for its facts, and the actions on it.

import { html } from "../vendor/htm-preact.js";
import { mesh } from "../state/mesh.js";
import { ask, pathOf, send } from "../state/requests.js";
import { mayOperate } from "../state/rights.js";
import { Changed, confirm, Declined } from "../parts/actions.js";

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

async function readMember(name) {
  return (await ask("v1/members")).members.find((member) => member.name === name);
}

/** Begin or end this peer's maintenance, if that still is as `seen`; return the peer's response. */
async function setMaintenance(seen, wanted) {
  const { maintenance } = await ask("v1/info");
  if (JSON.stringify(maintenance) !== JSON.stringify(seen)) {
    const { by, reason } = maintenance ?? {};
    throw new Declined(maintenance ? `Meanwhile ${by} has begun a maintenance${reason ? `: ${reason}` : ""}.` : "The maintenance has ended meanwhile.");
  }
  const request = wanted ? send("PUT", "v1/maintenance", { body: { reason: wanted.reason || null } }) : send("DELETE", "v1/maintenance");
  return (await request).json();
}

/** Return the words for the drains that outlast a member's maintenance; "" if there are none. */
function describeHolds({ drains = [] } = {}) {
  if (!drains.length) return "";
  const commands = drains.map((drain) => `"gossamer maintenance off --${drain}"`).join(" and ");
  return `instances stay out of service, since the maintenance of ${drains.join(" and ")} still holds; to end that, run ${commands}.`;
}

/** Return a warning if other members on its host have instances, as `gossamer maintenance on` does. */
function warnOfNeighbors({ name, address }) {
  const host = address.slice(0, address.lastIndexOf(":") + 1);
  const others = mesh.members.filter((other) => other.name !== name && other.address.startsWith(host) && other.instances && !other.maintenance);
  const command = `gossamer maintenance on --host ${host.replace(/^\[|\]?:$/g, "")}`;
  return others.length > 0 && `This does not cover the other members on its host; for all, run "${command}".`;
}

/** Take all instances of this peer out of service, or back; no peer can do this for another one. */
export function Maintenance({ info }) {
  if (!mayOperate()) return null;
  const { name, maintenance } = info;
  const member = mesh.members.find((each) => each.name === name);
  const change = async (seen, wanted) => {
    const { maintenance: written, emptied = [], warnings = {} } = await setMaintenance(seen, wanted);
    const holds = !written && describeHolds(await readMember(name).catch(() => member));
    const impact = [emptied.length > 0 && `left with nothing UP: ${emptied.join(", ")}.`, ...Object.values(warnings)].filter(Boolean).join(" ");
    return { written, holds, impact };
  };
  const act = async (fields) => {
    const { written, holds, impact } = await change(maintenance, !maintenance && fields);
    const undo = () => change(written, maintenance).then((result) => ({ outcome: result.holds || result.impact }));
    return { outcome: holds || (impact ? `done; ${impact}` : "done"), undo };
  };
  const question = maintenance
    ? {
        title: `End the maintenance of ${name}`,
        text: "Its instances return to service, except those that are drained or have an override.",
        warning: describeHolds(member) && `Its drained ${describeHolds(member)}`,
        verb: "End maintenance",
      }
    : {
        title: `Take ${name} out of service`,
        text: "Lookups return none of its instances, until you end the maintenance. The peer keeps running.",
        warning: warnOfNeighbors(info),
        verb: "Take it out",
        fields: [{ name: "reason", label: "Reason, for other operators", maxlength: 200 }],
      };
  return html`<button onClick=${() => confirm({ ...question, act })}>
    ${maintenance ? "End the maintenance of this peer" : "Take this peer out of service"}
  </button>`;
}

// As in peers/fronts/native/_attention.py.
const NEVER_FORGET = "Never forget members during a partition, or both sides accept conflicting writes.";

function forget(seen) {
  const { name } = seen;
  const act = async () => {
    const present = await readMember(name);
    if (present && isGone(present) && present.epoch !== seen.epoch) {
      seen = present;
      throw new Changed("It has restarted meanwhile, and is gone again.");
    }
    // The peer refuses a member that is alive.
    const { warning } = await (await send("DELETE", pathOf("members", name))).json();
    return { outcome: warning ? `done; ${warning}` : "done" };
  };
  confirm({
    title: `Forget ${name}`,
    text: "All peers drop it and the instances that were registered at it. You cannot undo this, so do it only if it is gone for good.",
    warning: seen.status === "dead" && `${seen.cut_off ? "It may only be cut off, and still be running. " : ""}${NEVER_FORGET}`,
    verb: "Forget it",
    act,
  });
}

export function Forget({ member, small }) {
  return mayOperate() && html`<button class=${small ? "small" : ""} aria-label=${`Forget ${member.name}`} onClick=${() => forget(member)}>Forget</button>`;
}
