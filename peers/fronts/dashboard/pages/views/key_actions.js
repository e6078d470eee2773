// Writing and deleting keys.  Each request has the stamp of the value that it is meant to replace.
//
// As with the commands, a written value is permanent.  Only an undo, or the editor on request, gives
// it the end of the value before.

import { html } from "../vendor/htm-preact.js";
import { ask, secondsUntil, send } from "../state/requests.js";
import { Changed, confirm, Declined } from "../parts/actions.js";
import { dated, moment } from "../parts/common.js";
import { diff } from "../parts/diff.js";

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

/** Return the words for when a value ends, such as "at 14:07:09"; "" for a permanent one. */
export function describeEnd(write) {
  if (!hasValue(write)) return "";
  const { expires_at: end, instance } = write;
  return [end && `at ${moment(end)}`, instance && `when ${instance} is removed`].filter(Boolean).join(", or ");
}

/** Return the current value of a key, or undefined. */
export async function readValue(name) {
  return (await ask(`${pathOfKey(name)}?details`)).items[0];
}

function adviseOnEncrypted(name) {
  const word = /^[\w@%+=:,./-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`;
  const command = `gossamer kv put --kv-key-file FILE ${name.startsWith("-") ? "-- " : ""}${word} VALUE`;
  return `The value is encrypted, and this page would store plain text. To change it, run: ${command}`;
}

/** Replace the value `seen` by `write`; either may be no value.  `write` ends as `ending` does, if given. */
export async function swap(name, seen, write, ending) {
  const headers = hasValue(seen) ? { "If-Match": `"${seen.stamp}"` } : { "If-None-Match": "*" };
  if (!hasValue(write)) {
    if (!hasValue(seen)) throw new Declined("The key has no value any more.");
    await send("DELETE", pathOfKey(name), { headers });
    return null;
  }
  const query = new URLSearchParams();
  if (ending?.expires_at) {
    const left = secondsUntil(ending.expires_at);
    if (left <= 0) throw new Declined("The earlier value has expired.");
    query.set("ttl", Math.max(1, left));
  }
  if (ending?.instance) query.set("instance", ending.instance);
  const options = { raw: bytesOf(write), headers: { ...headers, "Content-Type": write.content_type } };
  return (await send("PUT", `${pathOfKey(name)}?${query}`, options)).json();
}

export function describeChange(present) {
  if (!present) return new Changed("The value has changed meanwhile: it was deleted, or has expired.");
  const binary = describeBinary(present);
  const end = describeEnd(present) && ` It ends ${describeEnd(present)}.`;
  const sentence = `The value has changed meanwhile: ${present.by} wrote ${binary ?? "this"} at ${dated(present.written_at)}.${end}`;
  return new Changed(sentence, !binary && html`<pre tabindex="0">${present.value}</pre>`);
}

/** Restore `replaced`, if the key still has what `written` left there; null stands for a deletion. */
export async function undo(name, written, replaced) {
  const changed = new Declined("The value has changed since then.");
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
 * Return an action that replaces the value `seen` of a key.
 *
 * `make` receives the fields of the form, and returns the new value, or null to delete the key.
 */
export function replacing(name, seen, make) {
  const shown = seen;
  return async (fields) => {
    const [replaced, write] = [seen, make(fields)];
    const losesEncryption = (present) => write && isEncrypted(present) && !isEncrypted(write);
    if (losesEncryption(replaced)) throw new Declined(adviseOnEncrypted(name));
    try {
      const written = await swap(name, replaced, write, fields.keepsEnd && shown);
      const end = describeEnd(written);
      return { outcome: end ? `done; it ends ${end}` : "done", undo: () => undo(name, written, replaced) };
    } catch (error) {
      if (error.status !== 412) throw error;
      seen = await readValue(name);
      throw losesEncryption(seen) ? new Declined(adviseOnEncrypted(name)) : describeChange(seen);
    }
  };
}

export function editValue(name, seen) {
  const title = `Write ${name}`;
  if (isEncrypted(seen)) return confirm({ title, text: adviseOnEncrypted(name) });
  const original = isText(seen) ? seen.value : "";
  const end = describeEnd(seen);
  confirm({
    title,
    text: "It becomes the value at all peers. You can undo this for ten seconds.",
    warning: [
      hasValue(seen) && !isText(seen) && `Your text replaces ${describeBinary(seen)}.`,
      end && `The current value ends ${end}. Yours is permanent, unless you keep that end.`,
    ]
      .filter(Boolean)
      .join(" "),
    verb: "Write it",
    fields: [
      { name: "value", label: "Value", long: true, value: original },
      end && { name: "keepsEnd", label: "Keep the end", type: "checkbox" },
    ].filter(Boolean),
    act: replacing(name, seen, ({ value }) => ({
      value: withLineEnds(value, original),
      encoding: "utf-8",
      content_type: isText(seen) ? seen.content_type : "text/plain; charset=utf-8",
    })),
  });
}

const LINE_END = /\r\n?|\n/g;

/** Return an edited text in which each line has its original end; a browser's form changes them all. */
function withLineEnds(edited, original) {
  const ends = original.match(LINE_END) ?? [];
  const parts = [];
  let place = 0;
  // The ends of removed lines, for the lines that replace them.
  let freed = [];
  for (const { kind, line } of diff(original.replace(LINE_END, "\n"), edited.replace(LINE_END, "\n"))) {
    if (kind === "same") freed = [];
    if (kind !== "added") freed.push(ends[place++]);
    if (kind !== "removed") parts.push(line, freed.shift() ?? parts.at(-1) ?? ends[0] ?? "\n");
  }
  return parts.slice(0, -1).join("");
}

export function restoreValue(name, seen, write) {
  confirm({
    title: `Write the value of ${dated(write.written_at)} again`,
    text: `It becomes the permanent value of ${name} at all peers.`,
    warning: describeEnd(seen) && `The current value ends ${describeEnd(seen)}; the restored one will stay.`,
    verb: "Write it",
    act: replacing(name, seen, () => write),
  });
}

export function deleteValue(name, seen) {
  confirm({
    title: `Delete ${name}`,
    text: "This deletes it at all peers. Its last values stay in its history for a day.",
    verb: "Delete it",
    act: replacing(name, seen, () => null),
  });
}
