// Keys and values, with their earlier values and conflicts.

import { html, useEffect, useState } from "../vendor/htm-preact.js";
import { ask, send } from "../state/requests.js";
import { diff } from "../parts/diff.js";
import { confirm, dated, Table } from "../parts/common.js";
import { pause } from "../state/mesh.js";

const WAIT = 25;

export function pathOfKey(key) {
  return "v1/kv/" + key.split("/").map(encodeURIComponent).join("/");
}

/** Repeat a request whenever a key below the path changes; return the last answer. */
export function useKeys(path, question) {
  const [found, setFound] = useState({});
  useEffect(() => {
    const ended = new AbortController();
    const { signal } = ended;
    (async () => {
      let index;
      while (!signal.aborted) {
        try {
          const wait = index === undefined ? "" : `&wait=${WAIT}&index=${index}`;
          const response = await send("GET", `${path}?${question}${wait}`, { signal, waits: WAIT * 1000 });
          setFound({ document: await response.json() });
          index = response.headers.get("X-Gossamer-Index");
          await pause(300);
        } catch (error) {
          if (signal.aborted) return;
          setFound({ error: error.message });
          index = undefined;
          await pause(3000);
        }
      }
    })();
    return () => ended.abort();
  }, [path, question]);
  return found;
}

export function Keys({ about }) {
  return about ? html`<${Key} name=${about} />` : html`<${AllKeys} />`;
}

function AllKeys() {
  const { document, error } = useKeys("v1/kv/", "keys&recurse");
  const [text, setText] = useState("");
  const keys = (document?.keys ?? []).filter((key) => key.toLowerCase().includes(text.trim().toLowerCase()));
  const columns = [{ name: "Key", cell: (key) => html`<a href=${`#/keys/${encodeURIComponent(key)}`}>${key}</a>` }];
  return html`
    <h1>Keys</h1>
    <section class="card">
      <div class="filters">
        <label>Search <input type="search" value=${text} onInput=${(event) => setText(event.target.value)} /></label>
        <p class="quiet small" role="status">${keys.length.toLocaleString("en")} keys</p>
      </div>
      ${error && html`<p class="notice">${error}</p>`}
      ${document && !keys.length
        ? html`<p class="quiet">No such key. <code>gossamer kv put KEY VALUE</code> writes one.</p>`
        : html`<${Table} caption="Keys" columns=${columns} rows=${keys} keyOf=${(key) => key} />`}
    </section>
  `;
}

function Key({ name }) {
  const { document, error } = useKeys(pathOfKey(name), "history");
  const conflicts = useKeys(pathOfKey(name), "conflicts").document?.items ?? [];
  const writes = document?.items ?? [];
  const [latest] = writes;
  const lost = conflicts.filter((each) => each.key === name);
  return html`
    <p class="small"><a href="#/keys">All keys</a></p>
    <h1>${name}</h1>
    ${error && html`<p class="notice">${error}</p>`}
    ${lost.length > 0 &&
    html`<section class="card" aria-labelledby="lost-title">
      <h2 id="lost-title">Values that lost to a concurrent write</h2>
      ${lost.map((each) => html`<${Write} write=${each} against=${latest} name=${name} latest=${latest} />`)}
    </section>`}
    <section class="card" aria-labelledby="writes-title">
      <header>
        <h2 id="writes-title">Last writes</h2>
        <div class="actions">
          <button onClick=${() => change(name, latest)}>Write another value</button>
          ${latest && latest.value !== null && html`<button onClick=${() => remove(name, latest)}>Delete</button>`}
        </div>
      </header>
      ${document && !writes.length && html`<p class="quiet">The key has no value.</p>`}
      ${writes.map(
        (each, place) => html`<${Write} write=${each} against=${writes[place + 1]} name=${name} latest=${latest} />`,
      )}
    </section>
  `;
}

/** One write, with its differences from another one. */
function Write({ write, against, name, latest }) {
  const restore = () =>
    confirm({
      title: `Write the value of ${dated(write.written_at)} again`,
      text: `It becomes the value of ${name} at all peers.`,
      verb: "Write it",
      act: () => put(name, write, latest),
    });
  return html`<article key=${write.stamp}>
    <p class="small">
      ${dated(write.written_at)} by <strong>${write.by}</strong> · ${write.content_type}
      ${" "}${write !== latest && write.value !== null && html`<button class="small" onClick=${restore}>Write it again</button>`}
    </p>
    ${write.value === null ? html`<p class="quiet">deleted</p>` : html`<${Value} write=${write} against=${against} />`}
  </article>`;
}

function Value({ write, against }) {
  if (write.encoding !== "utf-8") return html`<p class="quiet">${bytesOf(write).length.toLocaleString("en")} bytes that are not text</p>`;
  const before = against?.encoding === "utf-8" ? (against.value ?? "") : "";
  const lines = against ? diff(before, write.value) : write.value.split("\n").map((line) => ({ kind: "same", line }));
  return html`<pre tabindex="0" aria-label="Value">${lines.map(
    ({ kind, line, differs }) => html`<span class=${kind}>${SIGNS[kind]}${differs ? mark(line, differs) : line}</span>`,
  )}</pre>`;
}

const SIGNS = { added: "+ ", removed: "− ", same: "  " };

function mark(line, [from, to]) {
  return html`${line.slice(0, from)}<mark>${line.slice(from, to)}</mark>${line.slice(to)}`;
}

function bytesOf({ value, encoding }) {
  if (encoding === "utf-8") return new TextEncoder().encode(value);
  return Uint8Array.from(atob(value), (character) => character.charCodeAt(0));
}

/** Write a value, which ends when the latest one would have; return a function that restores that one. */
export async function put(name, write, latest) {
  const sendBytes = (each) =>
    send("PUT", pathOfKey(name) + lifetimeOf(latest), {
      raw: bytesOf(each),
      headers: { "Content-Type": each.content_type },
    });
  await sendBytes(write);
  return () => (latest && latest.value !== null ? sendBytes(latest) : send("DELETE", pathOfKey(name)));
}

function lifetimeOf(write) {
  const query = new URLSearchParams();
  if (write?.expires_at) query.set("ttl", Math.max(1, (Date.parse(write.expires_at) - Date.now()) / 1000));
  if (write?.instance) query.set("instance", write.instance);
  return `?${query}`;
}

function remove(name, latest) {
  confirm({
    title: `Delete ${name}`,
    text: "This deletes it at all peers. Its last values stay in its history for a day.",
    verb: "Delete it",
    act: async () => {
      await send("DELETE", pathOfKey(name));
      return () => put(name, latest, latest);
    },
  });
}

export function change(name, latest) {
  const isText = !latest || latest.encoding === "utf-8";
  confirm({
    title: `Write ${name}`,
    text: "It becomes the value at all peers. A later write replaces it, and you can undo this one for ten seconds.",
    verb: "Write it",
    fields: [{ name: "value", label: "Value", long: true, value: isText ? (latest?.value ?? "") : "" }],
    act: ({ value }) =>
      put(
        name,
        {
          value: value.replaceAll("\r\n", "\n"), // as forms of browsers write line ends
          encoding: "utf-8",
          content_type: isText && latest ? latest.content_type : "text/plain; charset=utf-8",
        },
        latest,
      ),
  });
}
