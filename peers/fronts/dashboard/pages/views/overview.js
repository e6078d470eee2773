// The first view, for an engineer on call: is the mesh healthy, and if not, where is the problem?

import { html } from "../vendor/htm-preact.js";
import { send } from "../state/requests.js";
import { confirm, CountUp, duration, Reasons, StatusBar, useMesh } from "../parts/common.js";
import { Timeline } from "./events.js";
import { Convergence } from "./convergence.js";
import { DigestMark } from "./members.js";
import { GONE, groupByDigest } from "../state/mesh.js";

export function Overview() {
  const { info, members, services, events } = useMesh();
  const ill = services.filter((service) => service.up - service.unverified < service.instances);
  const shown = [...ill, ...services.filter((service) => !ill.includes(service))].slice(0, 20);
  return html`
    <h1>${sentence(info, services)}</h1>
    <${Reasons}
      reasons=${info.reasons}
      title="Answers of this peer may be out of date or incomplete:"
    />
    <${Preserved} preserved=${info.preserved} />
    <div class="grid">
      <section class="card" aria-labelledby="mesh-title">
        <header>
          <h2 id="mesh-title">Members</h2>
          <a href="#/members">all ${members.length}</a>
        </header>
        <${Groups} members=${members} own=${info.root} />
      </section>
      <section class="card" aria-labelledby="services-title">
        <header>
          <h2 id="services-title">Services</h2>
          <a href="#/services">all ${services.length}</a>
        </header>
        ${!services.length && html`<p class="quiet">No service is registered yet.</p>`}
        <table>
          <tbody>
            ${shown.map(
              (service) => html`<tr key=${service.name}>
                <td><a href=${`#/services/${encodeURIComponent(service.name)}`}>${service.name}</a></td>
                <td class="number"><${CountUp} service=${service} /></td>
                <td><${StatusBar} service=${service} /></td>
              </tr>`,
            )}
          </tbody>
        </table>
      </section>
      <section class="card wide" aria-labelledby="convergence-title">
        <header><h2 id="convergence-title">Convergence in the last hour</h2></header>
        <${Convergence} />
      </section>
      <section class="card wide" aria-labelledby="events-title">
        <header>
          <h2 id="events-title">Latest events</h2>
          <a href="#/events">more</a>
        </header>
        <${Timeline} events=${events.slice(0, 12)} />
      </section>
    </div>
    <p class="quiet small">
      Gossamer ${info.version} · cluster ${info.cluster} · ${info.address}${info.zone && ` · zone ${info.zone}`} ·
      runs for ${duration(info.uptime)} · digest <code>${info.root.slice(0, 8)}</code>
    </p>
  `;
}

/** Instances that are preserved although their peers are gone, with a button to drop them. */
function Preserved({ preserved }) {
  if (!preserved.length) return null;
  const all = preserved.reduce((sum, each) => sum + each.instances, 0);
  const accept = () =>
    confirm({
      title: "Accept the loss",
      text: `All peers drop the ${all} instances whose peers are gone. If these peers return, their instances return too.`,
      verb: "Drop them",
      finish: (how) => send("POST", "v1/accept-loss", how),
    });
  return html`<div class="notice">
    <p>
      Many members vanished at once, so the last known instances of
      ${" "}${preserved.map((each) => each.service).join(", ")} are still shown.
    </p>
    <div class="actions"><button onClick=${accept}>Accept the loss</button></div>
  </div>`;
}

function sentence(info, services) {
  if (!info.joined) return `${info.name} has not joined a mesh yet.`;
  const { alive = 0, suspect = 0, dead = 0 } = info.members;
  const gone = [suspect && `${suspect} suspected`, dead && `${dead} dead`].filter(Boolean);
  const members = `${alive} ${alive === 1 ? "member is" : "members are"} alive`;
  const empty = services.filter((service) => !service.up).length;
  const trouble = empty ? `, and ${empty} ${empty === 1 ? "service has" : "services have"} no instance UP` : "";
  return `${members}${gone.length ? ` (${gone.join(", ")})` : ""}${trouble}.`;
}

/** The members as tiles; members with the same records have one colour and one letter. */
function Groups({ members, own }) {
  const groups = groupByDigest(members, own);
  return groups.map(
    ([root, group], place) => html`<div key=${root}>
      <p class="small">
        <${DigestMark} root=${root} place=${place} /> ${explain(root, own, group.length)}
      </p>
      <ul class="tiles">
        ${group.map(
          (member) => html`<li
            key=${member.name}
            class=${`tile ${GONE.includes(root) ? "gone" : `root-${place % 6}`}`}
            title=${`${member.name}: ${member.status}`}
          >
            ${member.name}${member.status === "suspect" && " (suspect)"}
          </li>`,
        )}
      </ul>
    </div>`,
  );
}

export function explain(root, own, count) {
  if (root === own) return count === 1 ? "This peer" : `These ${count}, with this peer, have the same records`;
  if (root === "dead") return `${count} ${count === 1 ? "does" : "do"} not answer any more`;
  if (root === "left") return `${count} left the mesh`;
  if (root === "others") return `${count} each had other records when they last reported`;
  return `${count} had other records when ${count === 1 ? "it" : "they"} last reported`;
}
