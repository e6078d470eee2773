// Requests to the peer that serves the page.  All paths are relative to the page, since a proxy may
// serve it below any path.
//
// A token is stored for this tab alone.  It is sent in a header, which `EventSource` cannot do, so
// streams are read with `fetch`.
//
// A browser opens only six connections to a peer, for all its windows together.  So a page holds
// one, for the stream of events, and sends no long poll.

import { forTab } from "./storage.js";

const TOKEN = "gossamer-token";
// In milliseconds.  A peer answers from memory, and sends at least a comment on a stream every 15 s.
// Connections stay open when a network drops packets, so the page needs timeouts of its own.
const PATIENCE = 20_000;
const SILENCE = 35_000;

/** How many changes the peer has made without a disk or another peer having them. */
export let unsavedCount = 0;

// In milliseconds: how far the peer's clock is ahead of the browser's.  `Date` has only whole seconds.
let clockOffset = 0;
const CLOCKS_AGREE = 2000;

/** Return the seconds until a time that the peer has named; the browser's clock may be wrong. */
export function secondsUntil(moment) {
  return (Date.parse(moment) - Date.now() - clockOffset) / 1000;
}

/** An error answer of the peer, with its sentence. */
export class Refused extends Error {
  constructor(status, sentence) {
    super(sentence);
    this.status = status;
  }
}

export function setToken(token) {
  if (token) forTab.setItem(TOKEN, token);
  else forTab.removeItem(TOKEN);
}

export function hasToken() {
  return Boolean(forTab.getItem(TOKEN));
}

function headersOf(more) {
  const token = forTab.getItem(TOKEN);
  // Without this header, the browser would ask for a name and a password before the page gets a 401.
  const common = { "X-Requested-With": "gossamer" };
  return { ...common, ...(token ? { Authorization: `Bearer ${token}` } : {}), ...more };
}

/**
 * Send a request, with a `body` that becomes JSON, or `raw` bytes.
 *
 * Returns the response, or throws `Refused` or an error of the browser.
 */
export async function send(method, path, { body, raw, headers = {}, signal } = {}) {
  const limit = AbortSignal.timeout(PATIENCE);
  const response = await fetch(path, {
    method,
    headers: headersOf(body ? { "Content-Type": "application/json", ...headers } : headers),
    body: body ? JSON.stringify(body) : raw,
    cache: "no-store",
    signal: signal ? AbortSignal.any([signal, limit]) : limit,
  });
  const offset = Date.parse(response.headers.get("Date")) - Date.now();
  clockOffset = Math.abs(offset) > CLOCKS_AGREE ? offset : 0;
  if (!response.ok) throw new Refused(response.status, await sentenceOf(response));
  if (response.headers.has("X-Gossamer-Unsaved")) unsavedCount += 1;
  return response;
}

/** Wait while the page's tab is hidden. */
export async function untilShown() {
  while (document.hidden) await new Promise((resume) => document.addEventListener("visibilitychange", resume, { once: true }));
}

/** Return the JSON document of a path. */
export async function ask(path, options) {
  return (await send("GET", path, options)).json();
}

async function sentenceOf(response) {
  const text = await response.text();
  try {
    return JSON.parse(text).error;
  } catch {
    return text || `The peer returned ${response.status}.`;
  }
}

/** Return a path whose segments may have any characters. */
export function pathOf(...segments) {
  return "v1/" + segments.map(encodeURIComponent).join("/");
}

/** Yield the events of a stream as they arrive, as lists of `{id, event, data}`, until it breaks. */
export async function* follow(path, { lastId, opened, signal }) {
  const headers = headersOf({ Accept: "text/event-stream", ...(lastId ? { "Last-Event-ID": lastId } : {}) });
  const ended = new AbortController();
  let timer;
  const listen = () => {
    clearTimeout(timer);
    timer = setTimeout(() => ended.abort(), SILENCE);
  };
  try {
    listen();
    const either = signal ? AbortSignal.any([signal, ended.signal]) : ended.signal;
    const response = await fetch(path, { headers, cache: "no-store", signal: either });
    if (!response.ok) throw new Refused(response.status, await sentenceOf(response));
    opened?.();
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      listen();
      const blocks = (rest + value).split("\n\n");
      rest = blocks.pop();
      yield blocks.map(readEvent).filter(({ data }) => data); // a comment has none
    }
  } finally {
    clearTimeout(timer);
    ended.abort();
  }
}

function readEvent(block) {
  const found = { event: "message", data: "" };
  for (const line of block.split("\n")) {
    const colon = line.indexOf(":");
    if (colon > 0) found[line.slice(0, colon)] = line.slice(colon + 1).replace(/^ /, "");
  }
  return found;
}
