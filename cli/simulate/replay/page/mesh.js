// The mesh at the current time.  The rift is always the real network; the marks follow the chosen view.

import { html, useMemo, useState } from "../dashboard/vendor/htm-preact.js";
import { shorten } from "../dashboard/views/mesh_shapes.js";
import { Picture } from "./picture.js";
import { faultsAt, instancesAt, islands, isPartition, isPresent, isRecorded, processAt, reasonsAt, run, viewAt } from "./run.js";

const TRUTH = -1;
const SERVICES = [...new Set(run.peers.flatMap(({ instances }) => instances.map(([, service]) => service)))];

export function Mesh({ time }) {
  const [chosen, choose] = useState(TRUTH);
  const options = useMemo(() => run.peers.filter((peer) => !peer.peerless).map(({ index, name }) => html`<option value=${index}>${name}</option>`), []);
  const observer = run.peers[chosen];
  const { caption, statusOf } = perspective(observer, time);
  const hasReasons = isRecorded(time, "peer", "reasons");
  const peers = run.peers.filter((peer) => processAt(peer, time)).map((peer) => ({
    ...peer,
    status: peer.peerless ? processAt(peer, time) : statusOf(peer),
    instanceCounts: instancesAt(peer, time),
    // A peer knows only its own reasons.
    codes: hasReasons && (!observer || observer === peer) ? reasonsAt(peer, time) : [],
  }));
  const faults = isRecorded(time, "fault") ? faultsAt(time) : [];
  const groups = islands(peers, faults, time);
  return html`<section class="card" id="mesh">
    <header>
      <h2>Mesh</h2>
      <p class="quiet small caption" title=${caption}>${caption}</p>
      <select aria-label="View" value=${chosen} onChange=${({ target }) => choose(Number(target.value))}>
        <option value=${TRUTH}>Ground truth</option>
        ${options}
      </select>
    </header>
    <${Picture} sides=${twoSides(groups, chosen)} faults=${faults.filter((fault) => !isShownAsRift(fault, groups))}
      own=${observer?.index} ownLabel=${observer && `View of ${shorten(observer.name, 24)}`}
      onPick=${(index) => choose((current) => (current === index || run.peers[index].peerless ? TRUTH : index))} />
    ${!hasReasons && html`<p class="quiet small">Not recorded: which peers are degraded.</p>`}
    ${isRecorded(time, "instance") && html`<${Placement} peers=${peers} />`}
  </section>`;
}

/** Where the instances of each service run now, by zone; by host in a mesh without zones. */
function Placement({ peers }) {
  if (!SERVICES.length) return null;
  const places = new Map(SERVICES.map((service) => [service, new Map()]));
  for (const { name, zone, instanceCounts } of peers) {
    for (const [service, count] of instanceCounts) {
      const [where, counts] = [zone ? `in ${zone}` : `at ${name}`, places.get(service)];
      counts.set(where, (counts.get(where) ?? 0) + count);
    }
  }
  const text = (counts) => [...counts].map(([where, count]) => `${count} ${where}`).join(", ") || "none running";
  return html`<div class="placement small" tabindex="0" role="group" aria-label="Instances by service">
    <dl class="facts">${[...places].map(([service, counts]) => html`<dt><bdi>${service}</bdi></dt><dd>${text(counts)}</dd>`)}</dl>
  </div>`;
}

function perspective(observer, time) {
  const unknown = (caption) => ({ caption, statusOf: () => "unknown" });
  const kinds = observer ? ["peer", "fault", "member"] : ["peer", "fault"];
  if (!isRecorded(time, ...kinds)) return unknown("Not recorded: the events reached their size limit.");
  if (!observer) return { caption: "Click a peer to see its view.", statusOf: (peer) => processAt(peer, time) };
  if (!isPresent(observer, time)) return unknown(`${observer.name} is not running.`);
  const view = viewAt(observer, time);
  return {
    caption: `Members as ${observer.name} sees them.`,
    statusOf: (peer) => (peer.region === observer.region ? view[peer.index] : "in another region"),
  };
}

/** The layout has two sides, so further islands get cards of their own on the far one. */
function twoSides(groups, observer) {
  if (groups.length < 2) return groups;
  const near = groups.find((group) => group.some(({ index }) => index === observer)) ?? groups[0];
  const far = groups.filter((group) => group !== near);
  const labelled = (group, number) => group.map((peer) => ({ ...peer, zone: `side ${number + 2}${peer.zone ? `: ${peer.zone}` : ""}` }));
  return [near, far.length === 1 ? far[0] : far.flatMap(labelled)];
}

function isShownAsRift(fault, groups) {
  const islandOf = ([first]) => groups.findIndex((group) => group.some(({ index }) => index === first));
  return isPartition(fault) && new Set(fault.groups.map(islandOf)).size === fault.groups.length;
}
