// The actions on one instance.  Each applies only to the registration and the override that were seen.

import { html } from "../vendor/htm-preact.js";
import { mesh } from "../state/mesh.js";
import { ask, pathOf, secondsUntil, send } from "../state/requests.js";
import { mayChangeInstances } from "../state/rights.js";
import { Changed, confirm, Declined } from "../parts/actions.js";

export function pathOfInstance({ service, id }) {
  return pathOf("services", service, "instances", id);
}

export function pathOfNoCalls({ service, id }) {
  return `${pathOf("no-calls", service)}?${new URLSearchParams({ id })}`;
}

/** An edit at another peer moves an instance there, but not out of its member's maintenance. */
function memberOf({ registered_with: original, owner }) {
  return original ?? owner;
}

/** Return the words for the maintenance that covers an instance, if any; as `own_override` in peers/model. */
function maintenanceOf(instance) {
  const { service, id, zone, address, ip, override } = instance;
  const member = memberOf(instance);
  const hosts = [address, ip].filter(Boolean).map((host) => `host ${host.toLowerCase()}`);
  const drains = (mesh.info?.drains ?? []).map(({ kind, name }) => `${kind} ${name}`);
  const subjects = [member, `member ${member}`, `zone ${zone}`, `instance ${service}/${id}`, ...hosts, ...drains];
  return subjects.map((subject) => `maintenance of ${subject}`).find((words) => `${override?.reason}: `.startsWith(`${words}: `));
}

/** The override of a maintenance must never be written back: the copy would outlast it. */
function ownOverride(instance) {
  return maintenanceOf(instance) ? instance.override.hides : instance.override;
}

/** The whole stamp would also change with each report, and miss an override that a maintenance hides. */
function identityOf(instance) {
  const [registration] = instance.stamp.split("-");
  return JSON.stringify([registration, instance.owner, ownOverride(instance)]);
}

/** Send a change, if the instance still is as `seen`; return the instance before and after it. */
async function changeIfSame(seen, method, suffix, body) {
  const path = pathOfInstance(seen);
  const before = await ask(path);
  if (identityOf(before) !== identityOf(seen)) return { before };
  try {
    const response = await send(method, path + suffix, { body, headers: { "If-Match": `"${before.stamp}"` } });
    return { before, after: await response.json() };
  } catch (error) {
    if (error.status !== 412) throw error;
    return { before: await ask(path) };
  }
}

function describeChange(seen, present) {
  const { status, by, reason } = ownOverride(present) ?? {};
  const isOverride = JSON.stringify(ownOverride(seen)) !== JSON.stringify(ownOverride(present));
  if (!isOverride) return `It was registered again, or changed, meanwhile: it is ${present.status} at ${present.owner}.`;
  return status ? `Meanwhile ${by} has set it to ${status}${reason ? `: ${reason}` : ""}.` : "Its override has ended meanwhile.";
}

/** Restore the override that an action replaced, with its reason and its end. */
async function undo(written, override) {
  const { status, reason, expires_at: end } = override ?? {};
  const expires = end ? secondsUntil(end) : undefined;
  const isOver = !override || expires < 1;
  const request = isOver ? ["DELETE", "/status"] : ["PUT", "/status", { status, reason, expires }];
  const { before, after } = await changeIfSame(written, ...request);
  if (!after) throw new Declined(describeChange(written, before));
  // A restored drain outlasts a maintenance.
  const hold = (isOver || status !== "OUT_OF_SERVICE") && describeHold(after);
  if (hold) return { outcome: `it ${hold}` };
  return override && isOver ? { outcome: `the earlier override has expired, so it is ${after.status}` } : {};
}

/** Ask, then send the request that `make` returns for the form's fields; `conclude` gets its effect. */
function confirmChange(seen, question, make, conclude) {
  const act = async (fields) => {
    const { before, after } = await changeIfSame(seen, ...(await make(fields)));
    if (after) return conclude(before, after);
    const changed = new Changed(describeChange(seen, before));
    seen = before;
    throw changed;
  };
  confirm({ ...question, act });
}

function warnIfLast({ service, status }) {
  const isLast = status === "UP" && mesh.services.find(({ name }) => name === service)?.up <= 1;
  return isLast && `This is its last instance that is UP, so ${service} is left with nothing UP.`;
}

/**
 * Return the warning about taking an instance out, as a promise, and `recheck`.
 *
 * That throws `Changed` if the warning has become another one, as when a colleague drains the rest.
 */
function impactOf(instance) {
  // The action matters more than its warning, which a peer of 0.23.0 behind the same proxy lacks.
  const askPeer = () => ask(pathOfNoCalls(instance)).then((response) => response.drain_warning, () => null);
  const read = async () => warnIfLast(instance) || (instance.status === "UP" && (await askPeer()));
  let shown = warnIfLast(instance);
  const warning = read().then((sentence) => (shown = sentence));
  const recheck = async () => {
    const [before, present] = [shown, await read()];
    shown = present;
    if (present && present !== before) throw new Changed(present);
  };
  return { warning, recheck };
}

function drain(instance) {
  const { warning, recheck } = impactOf(instance);
  const question = {
    title: `Drain ${instance.id}`,
    text: "Lookups do not return it any more, but its process continues. This lasts until you undrain it, or it restarts.",
    warning,
    verb: "Drain it",
    fields: [{ name: "reason", label: "Reason, for other operators", maxlength: 200 }],
  };
  confirmChange(
    instance,
    question,
    ({ reason }) => recheck().then(() => ["PUT", "/status", { status: "OUT_OF_SERVICE", reason: reason || undefined }]),
    (before, after) => ({ undo: () => undo(after, ownOverride(before)) }),
  );
}

function describeHold(instance) {
  const maintenance = maintenanceOf(instance);
  if (!maintenance) return null;
  const subject = maintenance.replace("maintenance of ", "");
  const command = subject === memberOf(instance) ? '"gossamer maintenance off" on its host' : `"gossamer maintenance off --${subject}"`;
  return `stays out of service, since the ${maintenance} still holds; ${command} ends that.`;
}

function clearStatus(instance) {
  const { id, override } = instance;
  const isDrained = override.status === "OUT_OF_SERVICE";
  const hold = describeHold(instance);
  const question = {
    title: isDrained ? `Undrain ${id}` : `Clear the status of ${id}`,
    text: `It was set to ${override.status} by ${override.by}.${hold ? "" : " Afterwards, the status that the service reports applies."}`,
    warning: hold && `It ${hold}`,
    verb: isDrained ? "Undrain it" : "Clear it",
  };
  confirmChange(
    instance,
    question,
    () => ["DELETE", "/status"],
    (before, after) => ({
      outcome: describeHold(after) ? `it ${describeHold(after)}` : `done; it is ${after.status}`,
      undo: ownOverride(before) && (() => undo(after, ownOverride(before))),
    }),
  );
}

function deregister(instance) {
  const { warning, recheck } = impactOf(instance);
  const question = {
    title: `Deregister ${instance.id}`,
    text: "All peers remove it now, and you cannot undo this. If its process runs, it may register again.",
    warning,
    verb: "Deregister it",
  };
  confirmChange(instance, question, () => recheck().then(() => ["DELETE", ""]), () => null);
}

export function InstanceActions({ instance }) {
  if (!mayChangeInstances(instance.service)) return null;
  const { override } = instance;
  return html`<div class="actions">
    ${override
      ? html`<button class="small" onClick=${() => clearStatus(instance)}>${override.status === "OUT_OF_SERVICE" ? "Undrain" : "Clear"}</button>`
      : html`<button class="small" onClick=${() => drain(instance)}>Drain</button>`}
    <button class="small" onClick=${() => deregister(instance)}>Deregister</button>
  </div>`;
}
