// The page's address, `#/VIEW/NAME?QUERY`: it holds all that a colleague needs to see the same.
//
// A link adds an entry to the browser's history.  A search, a filter or a sorting rewrites the
// current entry, so the back button leads to the view before, as you left it.

import { useLayoutEffect, useReducer } from "../vendor/htm-preact.js";

const listeners = new Set();
let visits = 0;
let address = read();

function read() {
  const [path, ...search] = location.hash.replace(/^#\/?/, "").split("?");
  const [view, ...rest] = path.split("/");
  const query = Object.fromEntries(new URLSearchParams(search.join("?")));
  return { view, name: decode(rest.join("/")), query, visit: visits++ };
}

/** Return a name from the address; a typed one may have a percent sign that encodes nothing. */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function show(next) {
  address = next;
  for (const listener of listeners) listener();
}

addEventListener("hashchange", () => show(read()));

/** Return the `href` of a view, or of one of its things; empty parts of the query are left out. */
export function link(view = "", name = "", query = {}) {
  const search = String(new URLSearchParams(filled(query)));
  return `#/${view}${name ? `/${encodeURIComponent(name)}` : ""}${search && `?${search}`}`;
}

function filled(query) {
  const entries = Object.entries(query ?? {}).filter(([, value]) => value || value === 0);
  return Object.fromEntries(entries.map(([key, value]) => [key, String(value)]));
}

/** Return `{view, name, query, visit}`, and render the caller again when they change; a link begins a new visit. */
export function useAddress() {
  const [, update] = useReducer((count) => count + 1, 0);
  useLayoutEffect(() => {
    listeners.add(update);
    return () => listeners.delete(update);
  }, []);
  return address;
}

/** Return the query as an object of texts, and a function that changes some of them. */
export function useQuery() {
  return [useAddress().query, change];
}

/** Rewrite the query.  Any change but that of `page` leads to a list's first page. */
function change(changes) {
  const query = filled({ ...address.query, page: "", ...changes });
  show({ ...address, query });
  try {
    history.replaceState(history.state, "", link(address.view, address.name, query));
  } catch {
    // Safari refuses more than 100 changes in 10 seconds; the next one writes all.
  }
}
