// The traffic rules of services, which are keys with a few settings.

import { html } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { mayWriteKey } from "../state/rights.js";
import { describeEnd, editValue, pathOfKey, readValue, replacing, swap, undo } from "./key_actions.js";
import { useKeys } from "./keys.js";
import { confirm, dated, useMesh } from "../parts/common.js";

const PREFIX = "gossamer/traffic/";
const FAILOVER = "gossamer/failover/";
const NONE = { value: "none", encoding: "utf-8", content_type: "text/plain; charset=utf-8" };

function hasRules({ value }) {
  return Boolean(value?.trim()) && value.trim() !== NONE.value;
}

/** Return the rules of all services, by service. */
export function useTraffic() {
  const { document } = useKeys(pathOfKey(PREFIX), "recurse");
  const found = (document?.items ?? []).filter(hasRules);
  return new Map(found.map((each) => [each.key.slice(PREFIX.length), each]));
}

/** The rules of a service on one line. */
export function brief({ value }) {
  return value.trim().split(/\s*\n\s*/).join(", ");
}

/** The rule `failover`, which has a key of its own; without that, the namespace's default applies. */
function Failover({ service }) {
  const [own, inherited] = [service, service.replace(/[^/]*$/, "*")].map((name) => useKeys(pathOfKey(FAILOVER + name), "details").document);
  const rule = own && (own.items[0] ?? inherited?.items[0]);
  if (rule && hasRules(rule)) return html`<p>Across regions: <a href=${link("keys", rule.key)}><code>${brief(rule)}</code></a></p>`;
  return (rule || (own && inherited)) && html`<p class="quiet small">Calls do not fail over to another region.</p>`;
}

/** As `gossamer traffic SERVICE none`, which ends the service's own failover rule too. */
function removeRules(service, seen) {
  const removeLocal = replacing(PREFIX + service, seen, () => NONE);
  const act = async (fields) => {
    const name = FAILOVER + service;
    const failover = await readValue(name);
    const local = await removeLocal(fields);
    // Any other value there is a user's own.
    if (!/failover\W*[=:]/i.test(failover?.value ?? "")) return local;
    try {
      const written = await swap(name, failover, NONE);
      return { undo: () => local.undo().then(() => undo(name, written, failover)) };
    } catch (error) {
      return { ...local, outcome: `done, except for the failover rule. ${error.message}` };
    }
  };
  confirm({
    title: `Remove the traffic rules of ${service}`,
    text: "Callers return to their own defaults. A canary and the service's own failover rule are removed too.",
    verb: "Remove rules",
    act,
  });
}

export function Traffic({ service }) {
  const name = PREFIX + service;
  const { document, error } = useKeys(pathOfKey(name), "details");
  const latest = document?.items?.[0];
  const failover = useMesh().info.regions?.length > 1 && html`<${Failover} service=${service} />`;
  if (!latest || !hasRules(latest)) {
    return html`<section class="card" aria-labelledby="traffic-title">
      <header>
        <h2 id="traffic-title">Traffic rules</h2>
        ${document && mayWriteKey(name) && html`<button class="small" onClick=${() => editValue(name, latest)}>Add rules</button>`}
      </header>
      ${document
        ? html`<p>There are none${failover && " within a region"}: each caller uses its own defaults.</p>
            <p class="quiet small">For example:<br /><code>timeout = "2s"<br />retries = 1<br />canary = "v2 5%"</code></p>`
        : html`<p class="quiet">${error ?? "Loading …"}</p>`}
      ${failover}
    </section>`;
  }
  return html`<section class="card" aria-labelledby="traffic-title">
    <header>
      <h2 id="traffic-title">Traffic rules</h2>
      ${mayWriteKey(name) &&
      html`<div class="actions">
        <button class="small" onClick=${() => editValue(name, latest)}>Edit rules</button>
        <button class="small" onClick=${() => removeRules(service, latest)}>Remove rules</button>
      </div>`}
    </header>
    <pre tabindex="0" aria-label="Traffic rules">${latest.value.trim()}</pre>
    <p class="small quiet">written by ${latest.by} at ${dated(latest.written_at)}</p>
    ${describeEnd(latest) && html`<p class="notice">These rules end ${describeEnd(latest)}.</p>`}
    ${failover}
  </section>`;
}
