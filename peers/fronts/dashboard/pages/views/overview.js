// The first view, for an engineer on call: is anything wrong, and where?
//
// The peer finds the problems (peers/fronts/native/_attention.py).  The verdict is red or amber when
// `gossamer info` names a problem; instances that fail beside others that are UP are listed, but
// leave it green.

import { html } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { isExpected, isOutOfService, standing } from "../state/members.js";
import { isOutdated } from "../state/mesh.js";
import { ask, send } from "../state/requests.js";
import { mayOperate } from "../state/rights.js";
import { Changed } from "../parts/actions.js";
import { amount } from "../parts/chart.js";
import { confirm, dated, duration, moment, StatusBar, useClock, useMesh } from "../parts/common.js";
import { Convergence } from "./convergence.js";
import { EventList } from "./events.js";
import { MeshPicture } from "./mesh_picture.js";

const LEVELS = {
  critical: { kind: "bad", sign: "✕", word: "Critical" },
  warning: { kind: "warn", sign: "!", word: "Warning" },
  notice: { kind: "warn", sign: "◐", word: "Notice" },
  planned: { kind: "off", sign: "○", word: "Planned" },
};
const WELL = { kind: "good", sign: "✓" };

const figure = (count) => count.toLocaleString("en");
const counted = (count, noun) => `${figure(count)} ${noun}${count === 1 ? "" : "s"}`;
const sum = (rows, valueOf) => rows.reduce((all, row) => all + valueOf(row), 0);
const isAlarm = ({ level }) => level === "critical" || level === "warning";

export function Overview() {
  const { info, members, services, problems, problemCount } = useMesh();
  const isCalm = problems.every(({ level }) => level === "planned");
  return html`<div class="overview">
    <${Verdict} info=${info} services=${services} problems=${problems} count=${problemCount} />
    <div class="figures">
      <${MemberFigure} info=${info} />
      <${ServiceFigure} info=${info} services=${services} />
      <${InstanceFigure} services=${services} />
      <${SyncFigure} info=${info} members=${members} />
    </div>
    <div class="overview-side">
      <section class="card attention" aria-labelledby="attention-title">
        <header>
          <h2 id="attention-title">${isCalm ? "Nothing needs attention" : "Needs attention"}</h2>
          ${!isCalm && problemCount > 1 && html`<span class="quiet small">${figure(problemCount)}, worst first</span>`}
        </header>
        <div class="overview-scroll" tabindex="0" role="group" aria-labelledby="attention-title">
          ${problems.length ? html`<${Problems} problems=${problems} count=${problemCount} />` : html`<${Checked} />`}
          ${isCalm && html`<${Largest} services=${services} />`}
        </div>
      </section>
      <section class="card latest" aria-labelledby="events-title">
        <header>
          <h2 id="events-title">Important events</h2>
          <a href=${link("events")}>All events</a>
        </header>
        <div class="overview-scroll" tabindex="0" role="group" aria-labelledby="events-title">
          <${EventList} important most=${20}>
            <p class="quiet">There are none. The latest routine events:</p>
            <${EventList} most=${20} />
          <//>
        </div>
      </section>
    </div>
    <div class="overview-mesh">
      <section class="card drawing" aria-labelledby="mesh-title">
        <header>
          <h2 id="mesh-title">Mesh</h2>
          <a href=${link("mesh")}>Enlarge</a>
        </header>
        <div class="drawing-box"><${MeshPicture} /></div>
      </section>
      <section class="card" aria-label="Convergence in the last hour">
        <${Convergence} height=${96} />
      </section>
    </div>
  </div>`;
}

function Verdict({ info, services, problems, count }) {
  const { kind, sign, title, detail } = verdict(info, services, problems, count);
  // What a peer said before it stopped answering must not look like its present state.
  useMesh();
  const isPast = isOutdated(useClock());
  return html`<section class=${`verdict ${isPast ? "off" : kind}`} aria-label="Verdict">
    <span class="verdict-sign" aria-hidden="true">${isPast ? "?" : sign}</span>
    <div>
      <h1 aria-live="polite">${isPast && "Last known: "}${title}</h1>
      <p>${detail}</p>
    </div>
    <p class="verdict-peer small">
      Seen from <a href=${link("members", info.name)}>${info.name}</a>${info.zone && ` in ${info.zone}`}<br />
      cluster ${info.cluster} · Gossamer ${info.version} · up ${duration(info.uptime)}
    </p>
  </section>`;
}

function verdict(info, services, problems, count) {
  if (problems.some(isAlarm)) {
    const faults = problems.filter(({ level }) => level !== "planned");
    const [{ level, title, since }, next] = faults;
    // The peer sends only the worst ones.
    const more = `${faults.length - 2}${faults.length === problems.length && count > faults.length ? " or" : ""} more`;
    const others = next ? `Also: ${next.title}${faults.length > 2 ? `, and ${more}` : ""}.` : "Nothing else needs attention.";
    return { ...LEVELS[level], title, detail: `${since ? `Since ${moment(since)}. ` : ""}${others}` };
  }
  const { alive = 0 } = info.members;
  const mesh = alive > 1 ? `${figure(alive)} members are alive` : `${info.name} is alone in its mesh`;
  const lacking = services.filter(({ statuses }) => statuses.DOWN || statuses.UNKNOWN).length;
  const said = services.length ? `${mesh}, and every service has an instance UP.` : `${mesh}. No service is registered yet.`;
  const failing = sum(services, ({ statuses }) => (statuses.DOWN ?? 0) + (statuses.UNKNOWN ?? 0));
  const fail = failing === 1 ? "1 instance fails" : `${figure(failing)} instances of ${counted(lacking, "service")} fail`;
  const notices = problems.filter(({ level }) => level === "notice");
  const detail = lacking ? `${said} ${fail}.` : notices.length ? `${said} ${notices[0].title}.` : said;
  if (info.maintenance) return { ...LEVELS.planned, title: `${info.name} is out of service for maintenance`, detail };
  return { ...WELL, title: lacking || notices.length ? "All services are available" : "All is well", detail };
}

/** A large number that leads to its list; `notes` are `[count, words, kind]`, and `calm` stands in for none. */
function Figure({ name, href, value, of, notes, calm }) {
  const shown = notes.filter(([count]) => count > 0);
  return html`<a class="card figure" href=${href}>
    <span class="figure-name">${name}</span>
    <span class="figure-value"><strong>${figure(value)}</strong> ${of}</span>
    <span class="figure-notes">
      ${shown.map(([count, words, kind]) => html`<span class=${`status ${kind}`}>${figure(count)} ${words}</span> `)}
      ${!shown.length && html`<span class="quiet small">${calm}</span>`}
    </span>
  </a>`;
}

function MemberFigure({ info }) {
  const { members } = useMesh();
  const { alive = 0, suspect = 0 } = info.members;
  const present = members.filter(isExpected);
  const dead = present.filter(({ status }) => status === "dead").length;
  const zones = new Set(present.map(({ zone }) => zone).filter(Boolean)).size;
  const resting = present.filter(isOutOfService).length;
  return html`<${Figure}
    name="Members"
    href=${link("members")}
    value=${alive}
    of=${`of ${figure(alive + suspect + dead)} alive`}
    notes=${[[dead, "unreachable", "bad"], [suspect, "suspect", "warn"], [resting, "out of service", "off"]]}
    calm=${zones ? `in ${counted(zones, "zone")}` : "all responding"}
  />`;
}

function ServiceFigure({ info, services }) {
  const empty = services.filter(({ up }) => !up).length;
  const lacking = services.filter(({ up, instances }) => up && up < instances);
  const drained = lacking.filter(({ up, instances, statuses }) => up + statuses.OUT_OF_SERVICE === instances).length;
  const available = services.filter(({ up, unverified, failing = 0 }) => up > unverified + failing).length;
  const marked = services.filter(({ failing }) => failing).length;
  const lost = info.lost_services.length;
  const unreachable = info.unreachable_services.length;
  return html`<${Figure}
    name="Services"
    href=${link("services")}
    value=${available}
    of=${`of ${figure(services.length + lost)} available`}
    notes=${[[lost, "lost", "bad"], [empty, "with nothing UP", "bad"], [unreachable, "unreachable", "bad"], [marked, "with failing instances", "warn"], [lacking.length - drained, "partly UP", "warn"], [drained, "partly drained", "off"]]}
    calm=${services.length ? "all fully UP" : "none is registered yet"}
  />`;
}

function InstanceFigure({ services }) {
  const having = (status) => sum(services, ({ statuses }) => statuses[status] ?? 0);
  return html`<${Figure}
    name="Instances"
    href=${link("instances")}
    value=${sum(services, ({ up }) => up)}
    of=${`of ${figure(sum(services, ({ instances }) => instances))} UP`}
    notes=${[
      [having("DOWN"), "DOWN", "bad"],
      [sum(services, ({ failing = 0 }) => failing), "failing", "bad"],
      [sum(services, ({ unverified }) => unverified), "unverified", "warn"],
      [having("STARTING"), "starting", "warn"],
      [having("OUT_OF_SERVICE"), "out of service", "off"],
      [having("UNKNOWN"), "UNKNOWN", "off"],
    ]}
    calm=${services.length ? "none failing" : "none is registered yet"}
  />`;
}

function SyncFigure({ info, members }) {
  const { delay } = useMesh();
  const present = members.filter(isExpected);
  const silent = present.filter(({ status }) => status !== "alive").length;
  const behind = present.filter((member) => standing(member, info).state === "behind").length;
  return html`<${Figure}
    name="Convergence"
    href=${link("mesh")}
    value=${present.length - silent - behind}
    of=${`of ${figure(present.length)} in sync`}
    notes=${[[behind, "out of sync", "warn"], [silent, silent === 1 ? "member does not respond" : "members do not respond", "off"]]}
    calm=${delay ? `changes arrive in ${amount(delay * 1000, "ms")} (median)` : "all in sync"}
  />`;
}

function Problems({ problems, count }) {
  const now = useClock();
  const { preserved, lost_services: lost } = useMesh().info;
  // The button stands at the loss that it is about.
  const loss = problems.find(({ kind }) => ["partition", "gone", "dead"].includes(kind)) ?? problems[0];
  return html`<ol class="problems">
      ${problems.map(
        (problem) => html`<${Problem} key=${problem.kind + problem.title} problem=${problem} now=${now}>
          ${problem === loss && html`<${AcceptLoss} preserved=${preserved} lost=${lost} />`}
        <//>`,
      )}
    </ol>
    ${count > problems.length &&
    html`<p class="small"><a href=${link("services")}>${figure(count - problems.length)} more: see all services</a></p>`}`;
}

function Problem({ problem, now, children }) {
  const { level, title, cause, output, since } = problem;
  const { kind, sign, word } = LEVELS[level];
  return html`<li class=${`problem ${kind} level-${level}`}>
    <span class="problem-sign" role="img" aria-label=${word} title=${word}>${sign}</span>
    <h3>${title}${level === "planned" && html` <span class="tag">planned</span>`}</h3>
    ${since &&
    html`<time class="quiet small" datetime=${since} title=${`since ${dated(since)}`}
      >for ${duration((now - Date.parse(since)) / 1000)}</time
    >`}
    <p class="small">
      ${cause}${output && html` <code dir="auto">${output}</code>`}
      <${Names} view="services" label="Service" names=${problem.services} count=${problem.service_count} />
      <${Names} view="members" label="Member" names=${problem.members} count=${problem.member_count} />
      ${children}
    </p>
  </li>`;
}

function Names({ view, label, names, count }) {
  const { members } = useMesh();
  if (!count) return null;
  const runs = (name) => {
    const services = view === "members" && members.find((member) => member.name === name)?.services;
    return services && ` (${services.join(", ")})`;
  };
  return html`${" "}<span class="quiet">
      ${label}${count > 1 && "s"}:${names.map((name, place) => html`${place ? ", " : " "}<a href=${link(view, name)}><bdi>${name}</bdi></a>${runs(name)}`)}
      ${count > names.length && html` and <a href=${link(view)}>${figure(count - names.length)} more</a>`}.
    </span>`;
}

/** What the peer has looked at, when it found nothing. */
function Checked() {
  const checked = ["All members respond", "No partition, no faulty path", "No clock skew or name conflict", "No instance fails"];
  return html`<ul class="checked small">
    ${checked.map((text) => html`<li><span aria-hidden="true">✓</span> ${text}</li>`)}
  </ul>`;
}

function Largest({ services }) {
  if (!services.length) {
    return html`<p class="quiet small">Register your first service: <code>gossamer register orders --port 8080</code></p>`;
  }
  const largest = services.toSorted((one, other) => other.instances - one.instances).slice(0, 6);
  return html`<h3 class="largest-title quiet">${largest.length < services.length ? "Largest services" : "Services"}</h3>
    <ul class="largest small">
      ${largest.map(
        (service) => html`<li key=${service.name}>
          <a href=${link("services", service.name)}><bdi>${service.name}</bdi></a>
          <${StatusBar} service=${service} />
          <span>${figure(service.up)} of ${figure(service.instances)} UP</span>
        </li>`,
      )}
    </ul>`;
}

/** Return how many instances of each service are preserved; a lost service counts as one. */
function lossesOf({ preserved, lost_services: lost }) {
  const counts = new Map(lost.map(({ service }) => [service, 1]));
  for (const { service, instances } of preserved) counts.set(service, (counts.get(service) ?? 0) + instances);
  return counts;
}

/** A button that drops the preserved instances of lost peers, and dismisses lost services. */
function AcceptLoss({ preserved, lost }) {
  if (!mayOperate() || (!preserved.length && !lost.length)) return null;
  const all = counted(sum(preserved, ({ instances }) => instances), "instance");
  const accept = () => {
    let seen = lossesOf({ preserved, lost_services: lost });
    const act = async () => {
      const present = lossesOf(await ask("v1/info"));
      const further = [...present.keys()].filter((service) => present.get(service) > (seen.get(service) ?? 0));
      seen = present;
      if (further.length) throw new Changed(`More was lost meanwhile, of ${further.join(", ")}.`);
      await send("POST", "v1/accept-loss");
    };
    confirm({
      title: "Accept the loss",
      text: [
        preserved.length && `All peers drop the ${all} whose peers are gone. If these peers return, their instances return too.`,
        lost.length && `All peers stop reporting ${counted(lost.length, "service")} as lost.`,
      ]
        .filter(Boolean)
        .join(" "),
      verb: preserved.length ? "Drop them" : "Accept",
      act,
    });
  };
  return html`${" "}<button class="small" onClick=${accept}>Accept the loss</button>`;
}
