// The standing of each member, as this peer's list of members says it.
//
// All views take their words and colours from here.

import { mesh } from "./mesh.js";

/** Each standing, the best first; `kind` names its colour. */
export const STANDINGS = Object.fromEntries(
  [
    ["synced", "good", "in sync"],
    ["new", "good", "alive"], // not compared with this peer yet
    ["behind", "warn", "out of sync"],
    ["suspect", "warn", "suspect"],
    ["dead", "bad", "unreachable"],
    ["maintenance", "off", "out of service"],
    ["gone", "off", "gone"], // dead, but settled
    ["left", "off", "left"],
  ].map(([state, kind, text]) => [state, { state, kind, text }]),
);

/** Whether an operator has taken out a member with all its instances. */
export function isOutOfService({ maintenance, drains, drained, instances }) {
  return Boolean(maintenance) || (drains?.length > 0 && drained >= instances);
}

/** Whether a member should respond: it has not left, nor died in a way that needs no attention. */
export function isExpected({ status, settled }) {
  return status !== "left" && !settled;
}

/** Return `{state, kind, text}` for a member's status and its agreement with this peer. */
export function standing(member, info) {
  if (member.settled) return STANDINGS.gone;
  if (member.status !== "alive") return STANDINGS[member.status] ?? STANDINGS.new;
  if (member.root && member.name !== info.name && member.root !== ownDigest(info)) return STANDINGS.behind;
  if (isOutOfService(member)) return STANDINGS.maintenance;
  return member.root ? STANDINGS.synced : STANDINGS.new;
}

/**
 * Return the members, with one row for those of a web server that have one standing and one `state`.
 *
 * That row has the fields of this peer, the keeper or the first worker, but the instances of all.
 * It also has `workers`, their number, and `size`, which includes the keeper.
 */
export function byServer(members, info, state) {
  const groups = new Map();
  for (const member of members) {
    const { kind, text } = standing(member, info);
    const key = JSON.stringify(member.server ? [member.server.id, kind === "good" || text, member.zone, state(member)] : member.name);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(member);
  }
  return [...groups.values()].flatMap((group) => {
    const workers = group.filter(({ server }) => server?.role === "worker").length;
    if (group.length === 1 || !workers) return group;
    const first = group.find(({ name }) => name === info.name) ?? group.find(({ server }) => server.role === "keeper") ?? group[0];
    const sum = (field) => group.reduce((total, member) => total + member[field], 0);
    const services = first.services ?? (first.server.service ? [first.server.service] : undefined);
    return { ...first, services, workers, size: group.length, instances: sum("instances"), drained: sum("drained"), failing: sum("failing") };
  });
}

/** Return the name of a row of `byServer`. */
export function titleOf({ name, server, workers }) {
  return workers ? server.name : name;
}

/** Return a text such as "4 workers" for the row of a web server, and undefined for a single member. */
export function workersOf({ workers }) {
  return workers && `${workers} ${workers === 1 ? "worker" : "workers"}`;
}

let own = {};

// `info` is another answer than the list of members, and a change may lie between the two.
function ownDigest(info) {
  const { members } = mesh;
  if (own.members !== members) own = { members, row: members.find(({ name }) => name === info.name) };
  return own.row?.root ?? info.root;
}
