// Keys and values, with their earlier values and conflicts.

import { html, useEffect, useMemo, useState } from "../vendor/htm-preact.js";
import { ask, Refused } from "../state/requests.js";
import { diff } from "../parts/diff.js";
import { dated, Reasons, useMesh } from "../parts/common.js";
import { Choice, Filters, Search } from "../parts/filters.js";
import { Table } from "../parts/table.js";
import { link, useQuery } from "../state/address.js";
import { nextUpdate } from "../state/mesh.js";
import { mayWriteKey, readablePrefixes } from "../state/rights.js";
import { deleteValue, describeBinary, describeEnd, editValue, hasValue, isEncrypted, pathOfKey, restoreValue } from "./key_actions.js";

/** Return `{document}` or `{error}` for a question about keys, and ask again when a key has changed. */
export function useKeys(path, question) {
  const [found, setFound] = useState({});
  useEffect(() => {
    const ended = new AbortController();
    const { signal } = ended;
    const look = async () => {
      const updated = nextUpdate("keys", signal);
      try {
        setFound({ document: await ask(`${path}?${question}`, { signal }) });
      } catch (error) {
        if (signal.aborted) return;
        // The old values may stay: the frame says that the peer does not respond.
        const isRefused = error instanceof Refused;
        setFound((before) => (before.document && !isRefused ? before : { error: isRefused ? error.message : "The peer did not respond." }));
      }
      updated.then(look);
    };
    look();
    return () => ended.abort();
  }, [path, question]);
  return found;
}

/** Return the first part of a key with its slash, or "" if it has only one part. */
function folderOf(key) {
  return key.slice(0, key.indexOf("/") + 1);
}

const COLUMNS = [{ name: "Key", sortBy: (key) => key, cell: (key) => html`<a href=${link("keys", key)}>${key}</a>` }];

/** The list of the keys that the token may read; of several prefixes, one at a time. */
export function Keys() {
  const [{ prefix: wanted }] = useQuery();
  const prefixes = readablePrefixes();
  if (!prefixes.length) {
    return html`<h1>KV store</h1>
      <p class="notice">
        Your token may not list keys. That needs a scope such as <code>kv:read:app/</code>, or <code>kv:read:</code> for all keys.
      </p>`;
  }
  const prefix = prefixes.includes(wanted) ? wanted : prefixes[0];
  return html`<${KeyList} key=${prefix} prefix=${prefix} prefixes=${prefixes} />`;
}

function KeyList({ prefix, prefixes }) {
  const { document, error } = useKeys(pathOfKey(prefix), "keys&recurse");
  const [{ q = "", folder = "" }] = useQuery();
  const all = document?.keys;
  const folders = useMemo(() => [...new Set(all?.map(folderOf))].filter(Boolean), [all]);
  const keys = useMemo(() => {
    const words = q.toLowerCase().split(/\s+/);
    return (all ?? []).filter((key) => key.startsWith(folder) && words.every((word) => key.toLowerCase().includes(word)));
  }, [all, q, folder]);
  return html`
    <div class="title">
      <h1>KV store</h1>
      <p class="quiet" role="status">
        ${all && `${keys.length < all.length ? `${keys.length.toLocaleString("en")} of ` : ""}${all.length.toLocaleString("en")}`}
      </p>
    </div>
    <section class="card">
      ${prefix &&
      html`<p class="quiet">
        Your token may read the keys below
        ${prefixes.map((each) => html` ${each === prefix ? html`<strong>${each}</strong>` : html`<a href=${link("keys", "", { prefix: each })}>${each}</a>`}`)}
      </p>`}
      <${Filters}>
        <${Search} label="Search keys" />
        <${Choice} name="folder" label="Folder" options=${folders} />
      <//>
      ${error && html`<p class="notice">${error}</p>`}
      ${keys.length > 0 && html`<${Table} caption="Keys" columns=${COLUMNS} rows=${keys} keyOf=${(key) => key} />`}
      ${all?.length > 0 && !keys.length && html`<p class="empty">No key matches.</p>`}
      ${all?.length === 0 && html`<p class="empty">There are no keys yet. <code>gossamer kv put KEY VALUE</code> writes one.</p>`}
    </section>
  `;
}

export function Key({ about: name }) {
  // The last write need not be the value: it may have ended.
  const { document, error } = useKeys(pathOfKey(name), "details");
  const current = document?.items[0];
  const history = useKeys(pathOfKey(name), "history").document?.items;
  const conflicts = useKeys(pathOfKey(name), "conflicts").document?.items ?? [];
  const { reasons } = useMesh().info;
  const writes = (document && history) ?? [];
  const lost = conflicts.filter((each) => each.key === name);
  return html`
    <div class="title">
      <a href=${link("keys")}>KV store</a><span class="quiet" aria-hidden="true">›</span>
      <h1><bdi>${name}</bdi></h1>
      ${document &&
      mayWriteKey(name) &&
      html`<div class="actions">
        <button onClick=${() => editValue(name, current)}>Write another value</button>
        ${current && html`<button onClick=${() => deleteValue(name, current)}>Delete</button>`}
      </div>`}
    </div>
    ${error && html`<p class="notice">${error}</p>`}
    <${Reasons} reasons=${reasons} title="This peer may lack the latest value:" />
    ${document && !current && html`<p class="notice" role="status">The key has no value.</p>`}
    ${describeEnd(current) && html`<p class="notice" role="status">The current value ends ${describeEnd(current)}.</p>`}
    ${lost.length > 0 &&
    html`<section class="card" aria-labelledby="lost-title">
      <h2 id="lost-title">Values that lost to a concurrent write</h2>
      ${lost.map((each) => html`<${Write} write=${each} against=${current} name=${name} current=${current} />`)}
    </section>`}
    <section class="card" aria-labelledby="writes-title">
      <h2 id="writes-title">Last writes</h2>
      ${history?.length === 0 && html`<p class="empty">This peer knows none.</p>`}
      ${writes.map(
        (each, place) => html`<${Write} write=${each} against=${writes[place + 1]} name=${name} current=${current} />`,
      )}
    </section>
  `;
}

/** One write, with its differences from another one. */
function Write({ write, against, name, current }) {
  const isCurrent = write.stamp === current?.stamp;
  const mayRestore = !isCurrent && hasValue(write) && mayWriteKey(name) && (isEncrypted(write) || !isEncrypted(current));
  return html`<article class="write" key=${write.stamp}>
    <p class="title small">
      <span>${dated(write.written_at)} by <strong>${write.by}</strong></span>
      <span class="quiet">${write.content_type}</span>
      ${describeEnd(write) && html`<span class="quiet">set to end ${describeEnd(write)}</span>`}
      ${isCurrent && html`<span class="tag">current</span>`}
      ${mayRestore && html`<button class="small" onClick=${() => restoreValue(name, current, write)}>Write it again</button>`}
    </p>
    ${write.value === null ? html`<p class="quiet">deleted</p>` : html`<${Value} write=${write} against=${against} />`}
  </article>`;
}

function Value({ write, against }) {
  const binary = describeBinary(write);
  if (binary) return html`<p class="quiet">${binary}</p>`;
  const before = against?.encoding === "utf-8" ? (against.value ?? "") : "";
  const lines = against ? diff(before, write.value) : write.value.split("\n").map((line) => ({ kind: "same", line }));
  return html`<pre tabindex="0">${lines.map(
    ({ kind, line, differs }) => html`<span class=${kind}>${SIGNS[kind]}${differs ? mark(line, differs) : line}</span>`,
  )}</pre>`;
}

const SIGNS = { added: "+ ", removed: "− ", same: "  " };

function mark(line, [from, to]) {
  return html`${line.slice(0, from)}<mark>${line.slice(from, to)}</mark>${line.slice(to)}`;
}
