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

let own = {};

// `info` is another answer than the list of members, and a change may lie between the two.
function ownDigest(info) {
  const { members } = mesh;
  if (own.members !== members) own = { members, row: members.find(({ name }) => name === info.name) };
  return own.row?.root ?? info.root;
}
