// What this peer's list of members says: the standing of each member, and whether there is a partition.
//
// All views take their words and colours from here.  A peer cannot tell a partition from many hosts
// that crash together, so both count as a partition; one host that crashes never does.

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
    ["left", "off", "left"],
  ].map(([state, kind, text]) => [state, { state, kind, text }]),
);

/** Return `{state, kind, text}` for a member's status and its agreement with this peer. */
export function standing(member, info) {
  if (member.status !== "alive") return STANDINGS[member.status] ?? STANDINGS.new;
  if (member.root && member.name !== info.name && member.root !== ownDigest(info)) return STANDINGS.behind;
  if (member.maintenance) return STANDINGS.maintenance;
  return member.root ? STANDINGS.synced : STANDINGS.new;
}

let own = {};

// `info` is another answer than the list of members, and a change may lie between the two.
function ownDigest(info) {
  const { members } = mesh;
  if (own.members !== members) own = { members, row: members.find(({ name }) => name === info.name) };
  return own.row?.root ?? info.root;
}

// In milliseconds: members that are lost with no longer pause between them are lost together.
const TOGETHER = 60_000;
// A partition takes a whole zone, or this many hosts and this share of the members.
const ENOUGH = [
  [2, 0.4],
  [3, 0.2],
  [10, 0.02],
];

/**
 * Return the members on the other side of a partition; none if there is no partition.
 *
 * The verdict has the same rule (`_is_partition` in native/_attention.py).
 */
export function beyondPartition(members, info) {
  const present = members.filter(({ status }) => status !== "left");
  const lost = present.filter(({ status }) => status !== "alive");
  const doubts = info.reasons.some(({ code }) => code === "loss" || code === "isolated");
  const zones = new Set(present.filter(({ status }) => status === "alive").map(({ zone }) => zone));
  const isPartition = (group) => {
    const hosts = new Set(group.map(({ address }) => hostOf(address)));
    // Peers that all share this peer's host, as in a test, count as hosts of their own.
    const count = hosts.has(hostOf(info.address)) ? group.length : hosts.size;
    if (count < 2) return false;
    const silentZones = group.map(({ zone }) => zone).filter((zone) => !zones.has(zone));
    const share = group.length / present.length;
    return doubts || new Set(silentZones).size < silentZones.length || ENOUGH.some(([hosts, least]) => count >= hosts && share >= least);
  };
  return lostTogether(lost).filter(isPartition).flat();
}

function hostOf(address = "") {
  return address.replace(/:\d+$/, "");
}

function lostTogether(lost) {
  const dated = lost.map((member) => [Date.parse(member.since) || 0, member]).sort(([one], [other]) => one - other);
  const groups = [];
  dated.forEach(([at, member], place) => {
    if (!place || at - dated[place - 1][0] > TOGETHER) groups.push([]);
    groups.at(-1).push(member);
  });
  return groups;
}
