// The page of one instance, with nothing cut short.

import { html } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { usePolled } from "../state/polled.js";
import { Age, dated, duration, Status, useClock } from "../parts/common.js";
import { InstanceActions, pathOfInstance, pathOfNoCalls } from "./instance_actions.js";
import { addressOf, CHECK_KINDS, statusOf, why, withNoCalls } from "./instances.js";

// In milliseconds.
const PERIOD = 1000;

export function Instance({ about: id }) {
  const [{ service }] = useQuery();
  if (!service) return html`<p class="empty">The address names no service. <a href=${link("instances", "", { q: id })}>Search for ${id}.</a></p>`;
  return html`<${OfService} key=${service} service=${service} id=${id} />`;
}

function OfService({ service, id }) {
  const found = usePolled(pathOfInstance({ service, id }), PERIOD);
  const noCalls = usePolled(pathOfNoCalls({ service, id }), PERIOD);
  const instance = found && !found.error && withNoCalls(found, noCalls);
  const reasons = instance ? why(instance).filter(Boolean) : [];
  const isIntended = reasons.length === 1 && instance.no_calls && statusOf(instance).kind === "off";
  return html`
    <div class="title">
      <a href=${link("services", service)}><bdi>${service}</bdi></a><span class="quiet" aria-hidden="true">›</span>
      <h1><bdi>${id}</bdi></h1>
      ${instance && html`<${Status} ...${statusOf(instance)} /><${InstanceActions} instance=${instance} />`}
    </div>
    ${found?.code === 404
      ? html`<p class="notice">This instance is not registered. <a href=${link("events", "", { service })}>The events of ${service}</a> say why, if it was.</p>`
      : !instance && html`<p class=${found ? "notice" : "quiet"}>${found?.error ?? "Loading …"}</p>`}
    ${reasons.length > 0 && html`<div class=${`notice ${isIntended ? "calm" : ""}`} role="status">${reasons}</div>`}
    ${instance &&
    html`<div class="grid instance">
      <${Facts} title="Details" facts=${detailsOf(instance)} />
      <${Checks} checks=${instance.checks ?? []} />
      <${Facts} title="Metadata" facts=${Object.entries(instance.metadata).map(([key, value]) => [key, html`<bdi>${value}</bdi>`])} />
    </div>`}
  `;
}

function detailsOf(instance) {
  const { address, ip, ports, scheme, zone, owner, tags, weight, ttl, permanent, source, output, checks } = instance;
  const code = (text) => text && html`<code>${text}</code>`;
  const facts = [
    ["Address", code(addressOf(instance))],
    ["IP address", code(ip)],
    ...Object.entries(ports).map(([name, port]) => [`Port ${name}`, code(addressOf({ address, port }))]),
    ["From other regions", code(instance.region_address)],
    ["Scheme", scheme],
    ["Tags", tags.length > 0 && tags.map((tag) => html`<span class="tag">${tag}</span>`)],
    ["Zone", zone],
    ["Member", html`<a href=${link("members", owner)}>${owner}</a>`],
    ["Weight", String(weight)],
    ["Lease", ttl && (ttl < 600 ? `${ttl} s` : duration(ttl))],
    ["Permanent", permanent && "yes"],
    ["Source", source],
    ["Registered", dated(instance.registered_at)],
    ["Changed", dated(instance.updated_at)],
    ["Last report", !checks?.length && output],
  ];
  return facts.filter(([, value]) => value);
}

function Facts({ title, facts }) {
  return html`<section class="card" aria-label=${title}>
    <h2>${title}</h2>
    ${facts.length
      ? html`<dl class="facts">${facts.map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`
      : html`<p class="quiet">It has none.</p>`}
  </section>`;
}

function Checks({ checks }) {
  const now = useClock(5000);
  return html`<section class="card" aria-label="Checks">
    <h2>Checks</h2>
    ${!checks.length && html`<p class="quiet">Its peer runs none.</p>`}
    ${checks.map(
      ({ name, status, since, output }) => html`<div class="write" key=${name}>
        <p class="title">
          <strong>${name}</strong><${Status} value=${status} kind=${CHECK_KINDS[status]} />
          <span class="quiet small">for <${Age} at=${since} now=${now} /></span>
        </p>
        ${output && html`<pre tabindex="0">${output}</pre>`}
      </div>`,
    )}
  </section>`;
}
