// The recorded run (see _data.py), and its state at any time.  Nothing here draws.

export const run = JSON.parse(document.getElementById("run").textContent);
run.peers.forEach((peer, index) => (peer.index = index));

/** Whether events of these kinds are complete up to `time`. */
export function isRecorded(time, ...kinds) {
  return kinds.every((kind) => time < (run.truncated[kind] ?? Infinity));
}

/** Return the index of the report's latest sample; the last one can lie just before the end. */
export function sampleAt(time) {
  return run.series.seconds.findLastIndex((at) => at <= time);
}

/** Return each service that runs on a host, with the number of its instances there. */
export function instancesAt(host, time) {
  const counts = new Map();
  for (const [at, service, change] of host.instances) {
    if (at <= time) counts.set(service, (counts.get(service) ?? 0) + change);
  }
  return [...counts].filter(([, count]) => count > 0);
}

/** Return `running`, `paused`, `crashed`, `left` or `without a peer`; undefined before the peer's first start. */
export function processAt(peer, time) {
  if (peer.peerless) return "without a peer";
  const status = peer.process.findLast(([at]) => at <= time)?.[1];
  return status === "started" ? "running" : status;
}

export function isPresent(peer, time) {
  return ["running", "paused"].includes(processAt(peer, time));
}

/** Return the codes of the reasons for a peer's degraded lookups. */
export function reasonsAt(peer, time) {
  return peer.reasons.findLast(([at]) => at <= time)?.[1] ?? [];
}

/** Return the status of each peer in the member list of `observer`. */
export function viewAt(observer, time) {
  const startedAt = observer.process.findLast(([at, status]) => at <= time && status === "started")?.[0];
  // The peers of a settled mesh list one another from the beginning; a new process lists nobody.
  const wasListed = (peer) => peer.process[0]?.[1] === "running" && peer.region === observer.region;
  const view = run.peers.map((peer) => (startedAt === undefined && wasListed(peer) ? "alive" : "unknown"));
  for (const [at, member, status] of observer.view) {
    if (at > time) break;
    if (at >= (startedAt ?? 0)) view[member] = run.memberStatuses[status];
  }
  view[observer.index] = "alive";
  return view;
}

/** Return the active faults of links and hosts. */
export function faultsAt(time) {
  const active = run.faults.filter((fault) => fault.time <= time && time < (fault.until ?? Infinity));
  return active.filter(({ action }) => run.impairments.includes(action));
}

/** Whether a fault stops packets in both directions. */
export function isPartition(fault) {
  return fault.action === "cut" && !fault.one_way;
}

/** Return the groups of `peers` that partitions separate, even through running peers; the largest first. */
export function islands(peers, faults, time) {
  const sideOf = ({ groups }) => new Map(groups.flatMap((group, side) => group.map((index) => [index, side])));
  const cuts = faults.filter(isPartition).map(sideOf);
  const isCut = (one, other) => cuts.some((side) => side.has(one) && side.has(other) && side.get(one) !== side.get(other));
  // Peers on the same side of every cut are alike, so only one of each class is compared.
  const classes = new Map();
  for (const peer of peers) {
    const key = cuts.map((side) => side.get(peer.index)).join();
    if (!classes.has(key)) classes.set(key, []);
    classes.get(key).push(peer);
  }
  const relays = [...classes.values()].filter((members) => members.some((peer) => processAt(peer, time) === "running"));
  const unvisited = new Set([...relays, ...classes.values()]);
  const result = [];
  for (const first of unvisited) {
    const island = [first];
    unvisited.delete(first);
    for (const members of island) {
      if (members !== first && !relays.includes(members)) continue;
      for (const other of unvisited) {
        if (isCut(members[0].index, other[0].index)) continue;
        unvisited.delete(other);
        island.push(other);
      }
    }
    result.push(island.flat().sort((one, other) => one.index - other.index));
  }
  return result.sort((one, other) => other.length - one.length);
}

/** Return seconds with three digits, as the report writes them. */
export function duration(seconds) {
  const rounded = Number(seconds.toPrecision(3));
  return rounded && rounded < 1 ? `${Number((seconds * 1000).toPrecision(3))} ms` : `${rounded} s`;
}

/** Return the position of a time on the time axis, for CSS. */
export function percentOfRun(time) {
  return `${(100 * time) / run.duration}%`;
}
