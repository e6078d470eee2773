// The traffic rules of services, which are keys with a few settings.

import { html } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { usePolled } from "../state/polled.js";
import { mayWriteKey } from "../state/rights.js";
import { editValue, pathOfKey, replaceValue } from "./key_actions.js";
import { useKeys } from "./keys.js";
import { dated, useMesh } from "../parts/common.js";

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

/** The rule `failover`, which has a key of its own. */
function Failover({ service }) {
  const name = FAILOVER + service;
  // Polled, since a browser opens only six connections to a peer.
  const found = usePolled(`${pathOfKey(name)}?details`, 5000);
  const latest = found?.items?.[0];
  if (latest && hasRules(latest)) return html`<p>Across regions: <a href=${link("keys", name)}><code>${brief(latest)}</code></a></p>`;
  return found && html`<p class="quiet small">Calls do not fail over to another region.</p>`;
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
  const removal = {
    title: `Remove the traffic rules of ${service}`,
    text: "Callers return to their own defaults, and any canary is removed.",
    verb: "Remove rules",
  };
  return html`<section class="card" aria-labelledby="traffic-title">
    <header>
      <h2 id="traffic-title">Traffic rules</h2>
      ${mayWriteKey(name) &&
      html`<div class="actions">
        <button class="small" onClick=${() => editValue(name, latest)}>Edit rules</button>
        <button class="small" onClick=${() => replaceValue(name, latest, removal, () => NONE)}>Remove rules</button>
      </div>`}
    </header>
    <pre tabindex="0" aria-label="Traffic rules">${latest.value.trim()}</pre>
    <p class="small quiet">written by ${latest.by} at ${dated(latest.written_at)}</p>
    ${failover}
  </section>`;
}
