// The events of the peer, newest first.
//
// The peer groups, filters and counts them, so a burst costs the page one short answer a second.
// Each answer replaces the one before, so nothing can show twice.

import { html, useEffect, useRef, useState } from "../vendor/htm-preact.js";
import { link, useQuery } from "../state/address.js";
import { ask } from "../state/requests.js";
import { dated, moment, useMesh } from "../parts/common.js";
import { Choice, Filters, Search } from "../parts/filters.js";

const KINDS = [
  ["instance", "instances"],
  ["member", "members"],
  ["key", "keys"],
  ["peer", "this peer"],
];
const SEVERITIES = {
  error: { sign: "✕", word: "failure" },
  warning: { sign: "!", word: "warning" },
  ok: { sign: "✓", word: "recovery" },
  info: { sign: "", word: "information" },
};
const LINES = 100;
const MOST = 1000;
// In milliseconds: the pause in typing before a search, and the least time between two updates.
const TYPING = 150;
const PAUSE = 1000;

const counted = (number) => number.toLocaleString("en");

/** Return the peer's answer `{lines, total}` or `{error}`, and ask again when `version` changes. */
function useLines(query, version) {
  const path = `v1/events/summary?${new URLSearchParams(Object.entries(query).filter(([, value]) => value))}`;
  const [found, setFound] = useState(null);
  const want = useRef(null);
  useEffect(() => {
    const ended = new AbortController();
    let timer = null;
    let isWanted = false;
    const load = async () => {
      isWanted = false;
      try {
        setFound({ path, ...(await ask(path, { signal: ended.signal })) });
      } catch (error) {
        // Without a connection the old lines stay, as all else on the page does.
        if (!ended.signal.aborted) setFound((before) => (before?.path === path && before.lines ? before : { error }));
      }
      if (!ended.signal.aborted) timer = setTimeout(() => (isWanted ? load() : (timer = null)), PAUSE);
    };
    timer = setTimeout(load, found && query.q ? TYPING : 0);
    want.current = () => (timer === null ? (timer = setTimeout(load)) : (isWanted = true));
    return () => {
      ended.abort();
      clearTimeout(timer);
    };
  }, [path]);
  const seen = useRef(version);
  useEffect(() => {
    if (seen.current !== version) want.current();
    seen.current = version;
  }, [version]);
  return found;
}

function Part({ text, service, member, key_: key }) {
  const href = service ? link("services", service) : member ? link("members", member) : key && link("keys", key);
  return href ? html`<a href=${href} dir="auto">${text}</a>` : text;
}

function Line({ line: { id, at, severity, events, parts }, query }) {
  const [isOpen, setOpen] = useState(false);
  const { sign, word } = SEVERITIES[severity];
  return html`<li data-severity=${severity}>
    <time datetime=${at} title=${dated(at)}>${moment(at)}</time>
    <span class="event-sign" role="img" aria-label=${word} title=${word}>${sign}</span>
    <span class="event-text">${parts.map(({ key, ...part }) => html`<${Part} ...${part} key_=${key} />`)}</span>
    ${events > 1 &&
    html`<button class="event-count" aria-expanded=${isOpen} onClick=${() => setOpen(!isOpen)}>${counted(events)} events</button>`}
    ${isOpen && html`<${Opened} query=${{ ...query, line: id, last: MOST }} count=${events} />`}
  </li>`;
}

function Opened({ query, count }) {
  const found = useLines(query, count);
  return html`<div class="event-opened">
    <${Lines} found=${found} query=${query} empty="The peer no longer has these events." />
    ${found?.lines?.length < found?.total &&
    html`<p class="quiet small">These are the latest ${found.lines.length} of ${counted(found.total)}. Search to find the others.</p>`}
  </div>`;
}

function Lines({ found, query, empty }) {
  if (!found) return html`<p class="quiet">Loading …</p>`;
  if (found.error) return html`<p class="quiet">The events could not be loaded: ${found.error.message}</p>`;
  if (!found.lines.length) return html`<p class="quiet">${empty}</p>`;
  return html`<ol class="event-lines">
    ${found.lines.map((line) => html`<${Line} key=${line.id} line=${line} query=${query} />`)}
  </ol>`;
}

/** The latest `most` lines of a service, of a member or of the mesh; with `important`, only those that matter on call. */
export function EventList({ service, member, important, most = 10, children }) {
  const query = { service, member, important: Boolean(important), last: most };
  const found = useLines(query, useMesh().askedAt);
  if (children && found?.lines?.length === 0) return children; // in place of an empty list
  const empty = important ? "No event needs attention." : "No recent events.";
  return html`<${Lines} found=${found} query=${query} empty=${empty} />`;
}

export function Events() {
  const { askedAt, services, members } = useMesh();
  const [{ q, kind, severity, service, member, important }] = useQuery();
  const [last, setLast] = useState(LINES);
  const filters = { q, kind, severity, service, member, important };
  const query = { ...filters, last };
  const found = useLines(query, askedAt);
  const names = (things) => things.map(({ name }) => name);
  const empty = Object.values(filters).some(Boolean) ? "No event matches these filters." : "No events yet.";
  return html`
    <h1>Events</h1>
    <section class="card">
      <${Filters}>
        <${Search} label="Search events" placeholder="Search names, addresses, statuses" />
        <${Choice} name="important" label="Show" options=${[["true", "important"]]} />
        <${Choice} name="severity" label="Severity" options=${Object.entries(SEVERITIES).map(([name, { word }]) => [name, word])} />
        <${Choice} name="kind" label="Kind" options=${KINDS} />
        <${Choice} name="service" label="Service" options=${names(services)} />
        <${Choice} name="member" label="Member" options=${names(members)} />
      <//>
      <${Lines} found=${found} query=${query} empty=${empty} />
      <div class="actions">
        <span class="quiet small" role="status">
          ${found?.total > 0 && `${counted(found.lines.length)} of ${counted(found.total)} ${found.total === 1 ? "line" : "lines"}`}
        </span>
        ${found?.total > last && html`<button onClick=${() => setLast(last + LINES)}>Show older events</button>`}
      </div>
    </section>
  `;
}
