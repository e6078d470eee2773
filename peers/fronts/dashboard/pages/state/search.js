// Searches at the peer, which sends one page of what it finds.
//
// A new search ends the one before, so a late answer never replaces a newer one.  The old rows stay
// until the new ones are here.  The search is repeated whenever the page updates the mesh.

import { useEffect, useState } from "../vendor/htm-preact.js";
import { nextUpdate } from "./mesh.js";
import { Refused, send } from "./requests.js";

export const PAGE = 50;
// In milliseconds: keys that follow each other within this time make one search.
const TYPING = 70;

/** Return the parameters of a search for the query of an address; `sorts` are the valid ones. */
export function searchOf(query, sorts) {
  const { q, status, zone, tag, member, service, namespace, sort = "" } = query;
  const page = Math.min(Math.max(parseInt(query.page) || 1, 1), 1e6);
  const known = sorts.includes(sort.replace(/^-/, ""));
  return { q: q?.trim(), status, zone, tag, member, service, within: namespace, sort: known && sort, offset: (page - 1) * PAGE };
}

/**
 * Return `{found, asked, error, isBusy}`: the latest answer (null before the first), the parameters
 * that it belongs to, and the peer's sentence if it refuses the search.
 */
export function useSearch(path, parameters) {
  const filled = Object.entries({ namespace: "*", limit: PAGE, ...parameters }).filter(([, value]) => value);
  const url = `${path}?${new URLSearchParams(filled)}`;
  const [state, setState] = useState({ found: null, asked: {} });
  useEffect(() => {
    const ended = new AbortController();
    const { signal } = ended;
    let timer;
    let shown;
    const look = async () => {
      const updated = nextUpdate("instances", signal);
      try {
        const response = await send("GET", url, { signal });
        const text = await response.text();
        if (signal.aborted) return;
        if (text !== shown) setState({ found: JSON.parse(text), asked: parameters, url });
        shown = text;
        updated.then(look);
      } catch (error) {
        if (signal.aborted) return;
        shown = undefined;
        const isRefused = error instanceof Refused;
        const sentence = isRefused ? error.message : "The peer did not respond to this search.";
        // The rows of this very search may stay: the frame says how old they are.
        setState((before) => (!isRefused && before.url === url ? before : { ...before, url, error: sentence }));
        if (error.status !== 400) updated.then(look);
      }
    };
    timer = setTimeout(look, state.url && state.asked.q !== parameters.q ? TYPING : 0);
    return () => {
      clearTimeout(timer);
      ended.abort();
    };
  }, [url]);
  return { ...state, isBusy: state.url !== url };
}
