// Searches at the peer, which sends one page of what it finds.
//
// A new search ends the one before, so a late answer never replaces a newer one.  The old rows stay
// until the new ones are here.  Then the page follows changes by long polls, unless it is hidden.

import { useEffect, useState } from "../vendor/htm-preact.js";
import { Refused, send } from "./requests.js";

export const PAGE = 50;
// In milliseconds: keys that follow each other within this time make one search.
const TYPING = 70;
const BETWEEN_CHANGES = 1200;
const RETRY = 2000;
const WAIT = 25_000;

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
  const [isHidden, setHidden] = useState(document.hidden);
  useEffect(() => {
    const note = () => setHidden(document.hidden);
    document.addEventListener("visibilitychange", note);
    return () => document.removeEventListener("visibilitychange", note);
  }, []);
  useEffect(() => {
    if (isHidden && state.url === url) return undefined;
    const ended = new AbortController();
    const { signal } = ended;
    let timer;
    let shown;
    const look = async (index) => {
      try {
        const response = await send("GET", index ? `${url}&wait=${WAIT / 1000}&index=${index}` : url, { signal, waits: index ? WAIT : 0 });
        const text = await response.text();
        if (signal.aborted) return;
        if (text !== shown) setState({ found: JSON.parse(text), asked: parameters, url });
        shown = text;
        if (!isHidden) timer = setTimeout(look, index ? BETWEEN_CHANGES : TYPING * 5, response.headers.get("X-Gossamer-Index"));
      } catch (error) {
        if (signal.aborted) return;
        shown = undefined;
        const isRefused = error instanceof Refused;
        const sentence = isRefused ? error.message : "The peer did not respond to this search.";
        // The rows of this very search may stay: the frame says how old they are.
        setState((before) => (!isRefused && before.url === url ? before : { ...before, url, error: sentence }));
        if (error.status !== 400) timer = setTimeout(look, RETRY);
      }
    };
    timer = setTimeout(look, state.url && state.asked.q !== parameters.q ? TYPING : 0);
    return () => {
      clearTimeout(timer);
      ended.abort();
    };
  }, [url, isHidden]);
  return { ...state, isBusy: state.url !== url };
}
