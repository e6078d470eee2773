// The traffic rules of services, which are keys with a few settings.

import { html } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { mayWriteKey } from "../state/rights.js";
import { describeChange, describeEnd, editValue, pathOfKey, readValue, swap, undo } from "./key_actions.js";
import { useKeys } from "./keys.js";
import { Changed, Declined, isRefusal } from "../parts/actions.js";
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

// Any other value in that key is a user's own.
function hasFailover(write) {
  return /failover\W*[=:]/i.test(write?.value ?? "");
}

/** The rule `failover`, which has a key of its own; without that, the namespace's default applies. */
function Failover({ service, own }) {
  const inherited = useKeys(pathOfKey(FAILOVER + service.replace(/[^/]*$/, "*")), "details").document;
  const rule = own && (own.items[0] ?? inherited?.items[0]);
  if (rule && hasRules(rule)) return html`<p>Across regions: <a href=${link("keys", rule.key)}><code>${brief(rule)}</code></a></p>`;
  return (rule || (own && inherited)) && html`<p class="quiet small">Calls do not fail over to another region.</p>`;
}

/**
 * Make one write for each part, in turn; return the results of those that succeeded.
 *
 * Two keys cannot change together.  So if a later write fails, `outcome` says what has happened.
 */
async function inTurn(parts, write, participle) {
  const done = [];
  for (const part of parts) {
    try {
      done.push({ ...part, written: await write(part) });
    } catch (error) {
      if (!done.length) throw error;
      const reason = error.status === 412 ? "It has changed meanwhile." : error.message;
      const rest = isRefusal(error) ? `but not ${part.words}. ${reason}` : `and perhaps ${part.words}: the peer did not respond.`;
      return { done, isPartial: true, outcome: `${participle} ${done[0].words}, ${rest}` };
    }
  }
  return { done };
}

async function restoreRules(removed) {
  for (const { name, words, written } of removed) {
    if ((await readValue(name))?.stamp !== written.stamp) throw new Declined(`Someone has changed ${words} since then.`);
  }
  return inTurn(removed, ({ name, written, seen }) => undo(name, written, seen), "restored");
}

/** As `gossamer traffic SERVICE none`, which ends the service's own failover rule too. */
function removeRules(service, local, failover) {
  const parts = [
    { name: PREFIX + service, words: "the rules within the region", seen: local, isSet: (write) => Boolean(write) && hasRules(write) },
    { name: FAILOVER + service, words: "the failover rule", seen: failover, isSet: hasFailover },
  ];
  const removable = () => parts.filter(({ seen, isSet }) => isSet(seen));
  /** Throw `Changed` with all that differs from what was shown. */
  const requireSame = async () => {
    const present = await Promise.all(parts.map(({ name }) => readValue(name)));
    const changes = parts.flatMap((part, place) => (part.seen?.stamp === present[place]?.stamp ? [] : [describeChange(present[place])]));
    parts.forEach((part, place) => (part.seen = present[place]));
    if (changes.length) throw new Changed(changes.map(({ message }) => message).join(" "), changes.map((change) => change.present));
  };
  const act = async () => {
    await requireSame();
    if (!removable().length) throw new Declined("It has no rules any more.");
    try {
      const result = await inTurn(removable(), ({ name, seen }) => swap(name, seen, NONE), "removed");
      return { ...result, undo: () => restoreRules(result.done) };
    } catch (error) {
      if (error.status === 412) await requireSame();
      throw error;
    }
  };
  confirm({
    title: `Remove the traffic rules of ${service}`,
    text: "Callers return to their own defaults. This removes:",
    details: html`<pre tabindex="0">${removable().map(({ seen }) => seen.value.trim()).join("\n")}</pre>`,
    verb: "Remove rules",
    act,
  });
}

export function Traffic({ service }) {
  const name = PREFIX + service;
  const { document, error } = useKeys(pathOfKey(name), "details");
  const own = useKeys(pathOfKey(FAILOVER + service), "details").document;
  const [latest, failover] = [document?.items?.[0], own?.items?.[0]];
  const hasLocal = Boolean(latest) && hasRules(latest);
  const showsFailover = useMesh().info.regions?.length > 1 || hasFailover(failover);
  const rules = () => html`<pre tabindex="0" aria-label="Traffic rules">${latest.value.trim()}</pre>
    <p class="small quiet">written by ${latest.by} at ${dated(latest.written_at)}</p>
    ${describeEnd(latest) && html`<p class="notice">These rules end ${describeEnd(latest)}.</p>`}`;
  const none = html`<p>There are none${showsFailover && " within a region"}: each caller uses its own defaults.</p>
    <p class="quiet small">For example:<br /><code>timeout = "2s"<br />retries = 1<br />canary = "v2 5%"</code></p>`;
  return html`<section class="card" aria-labelledby="traffic-title">
    <header>
      <h2 id="traffic-title">Traffic rules</h2>
      ${document &&
      mayWriteKey(name) &&
      html`<div class="actions">
        <button class="small" onClick=${() => editValue(name, latest)}>${hasLocal ? "Edit rules" : "Add rules"}</button>
        ${own && (hasLocal || hasFailover(failover)) && html`<button class="small" onClick=${() => removeRules(service, latest, failover)}>Remove rules</button>`}
      </div>`}
    </header>
    ${hasLocal ? rules() : document ? none : html`<p class="quiet">${error ?? "Loading …"}</p>`}
    ${showsFailover && html`<${Failover} service=${service} own=${own} />`}
  </section>`;
}
