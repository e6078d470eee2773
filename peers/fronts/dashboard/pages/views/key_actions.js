// Writing and deleting keys.  Each request has the stamp of the value that it is meant to replace.

import { html } from "../vendor/htm-preact.js";
import { ask, send } from "../state/requests.js";
import { Changed, confirm, Declined } from "../parts/actions.js";
import { dated } from "../parts/common.js";

// As in peers/inputs/__init__.py.
const ENCRYPTED = "\0gossamer\x01";

export function pathOfKey(key) {
  return "v1/kv/" + key.split("/").map(encodeURIComponent).join("/");
}

export function hasValue(write) {
  return Boolean(write) && write.value !== null;
}

export function isEncrypted(write) {
  return hasValue(write) && (write.encoding === "utf-8" ? write.value : atob(write.value.slice(0, 16))).startsWith(ENCRYPTED);
}

function isText(write) {
  return hasValue(write) && write.encoding === "utf-8" && !isEncrypted(write);
}

function bytesOf({ value, encoding }) {
  if (encoding === "utf-8") return new TextEncoder().encode(value);
  return Uint8Array.from(atob(value), (character) => character.charCodeAt(0));
}

/** Return the words for a value that is no text; null for a text. */
export function describeBinary(write) {
  if (isText(write)) return null;
  return isEncrypted(write) ? "an encrypted value" : `${bytesOf(write).length.toLocaleString("en")} bytes of binary data`;
}

function adviseOnEncrypted(name) {
  const word = /^[\w@%+=:,./-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`;
  const command = `gossamer kv put --kv-key-file FILE ${name.startsWith("-") ? "-- " : ""}${word} VALUE`;
  return `The value is encrypted, and this page would store plain text. To change it, run: ${command}`;
}

/** Replace the value `seen` by `write`, which ends when `lasting` does; either may be no value. */
async function swap(name, seen, write, lasting) {
  const headers = hasValue(seen) ? { "If-Match": `"${seen.stamp}"` } : { "If-None-Match": "*" };
  if (!hasValue(write)) {
    if (!hasValue(seen)) throw new Declined("The key has no value any more.");
    await send("DELETE", pathOfKey(name), { headers });
    return null;
  }
  const query = new URLSearchParams();
  if (lasting?.expires_at) query.set("ttl", Math.max(1, secondsLeft(lasting)));
  if (lasting?.instance) query.set("instance", lasting.instance);
  const options = { raw: bytesOf(write), headers: { ...headers, "Content-Type": write.content_type } };
  return (await send("PUT", `${pathOfKey(name)}?${query}`, options)).json();
}

function secondsLeft({ expires_at: end }) {
  return (Date.parse(end) - Date.now()) / 1000;
}

function describeChange(present) {
  if (!present) return new Changed("The value has changed meanwhile: it was deleted, or has expired.");
  const binary = describeBinary(present);
  const sentence = `The value has changed meanwhile: ${present.by} wrote ${binary ?? "this"} at ${dated(present.written_at)}.`;
  return new Changed(sentence, !binary && html`<pre tabindex="0">${present.value}</pre>`);
}

/** Restore `replaced`, if the key still has what `written` left there; null stands for a deletion. */
async function undo(name, written, replaced) {
  const changed = new Declined("The value has changed since then.");
  if (hasValue(replaced) && replaced.expires_at && secondsLeft(replaced) <= 0) throw new Declined("The earlier value has expired.");
  if (!written) {
    // No stamp tells this deletion from a later one.
    const { items } = await ask(`${pathOfKey(name)}?history`);
    if (items.find(hasValue)?.stamp !== replaced.stamp) throw changed;
  }
  try {
    await swap(name, written, replaced, replaced);
  } catch (error) {
    throw error.status === 412 ? changed : error;
  }
}

/**
 * Ask, then replace the value `seen` of a key.
 *
 * `make` receives the fields of the form, and returns the new value, or null to delete the key.
 */
export function replaceValue(name, seen, question, make) {
  const act = async (fields) => {
    const [replaced, write] = [seen, make(fields)];
    const losesEncryption = (present) => write && isEncrypted(present) && !isEncrypted(write);
    if (losesEncryption(replaced)) throw new Declined(adviseOnEncrypted(name));
    try {
      const written = await swap(name, replaced, write, replaced);
      return { undo: () => undo(name, written, replaced) };
    } catch (error) {
      if (error.status !== 412) throw error;
      [seen] = (await ask(`${pathOfKey(name)}?details`)).items;
      throw losesEncryption(seen) ? new Declined(adviseOnEncrypted(name)) : describeChange(seen);
    }
  };
  confirm({ ...question, act });
}

export function editValue(name, seen) {
  const title = `Write ${name}`;
  if (isEncrypted(seen)) return confirm({ title, text: adviseOnEncrypted(name) });
  const original = isText(seen) ? seen.value : "";
  const question = {
    title,
    text: "It becomes the value at all peers. You can undo this for ten seconds.",
    warning: hasValue(seen) && !isText(seen) && `Your text replaces ${describeBinary(seen)}.`,
    verb: "Write it",
    fields: [{ name: "value", label: "Value", long: true, value: original }],
  };
  return replaceValue(name, seen, question, ({ value }) => ({
    value: withLineEnds(value, original),
    encoding: "utf-8",
    content_type: isText(seen) ? seen.content_type : "text/plain; charset=utf-8",
  }));
}

/** Return an edited text with the line ends of its original; a browser's form changes them all. */
function withLineEnds(edited, original) {
  const [after, before] = [edited, original].map((text) => text.split(/\r\n?|\n/));
  return after.join("\n") === before.join("\n") ? original : after.join(original.match(/\r?\n/)?.[0] ?? "\n");
}

export function restoreValue(name, seen, write) {
  const question = {
    title: `Write the value of ${dated(write.written_at)} again`,
    text: `It becomes the value of ${name} at all peers.`,
    verb: "Write it",
  };
  replaceValue(name, seen, question, () => write);
}

export function deleteValue(name, seen) {
  const question = {
    title: `Delete ${name}`,
    text: "This deletes it at all peers. Its last values stay in its history for a day.",
    verb: "Delete it",
  };
  replaceValue(name, seen, question, () => null);
}
