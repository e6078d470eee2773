// Documents that the peer renews at a fixed pace, such as the values of charts.

import { useEffect, useState } from "../vendor/htm-preact.js";
import { ask } from "./requests.js";

/**
 * Return the latest document of a path, or null before the first one; a hidden tab asks for nothing.
 *
 * It is loaded every `period` milliseconds, and whenever `occasion` changes.
 */
export function usePolled(path, period, occasion) {
  const [found, setFound] = useState(null);
  useEffect(() => {
    const ended = new AbortController();
    const { signal } = ended;
    // After an error the old values stay; the frame says that the peer does not answer.
    const look = () => document.hidden || ask(path, { signal }).then(setFound, () => {});
    look();
    const timer = setInterval(look, period);
    document.addEventListener("visibilitychange", look, { signal });
    return () => {
      clearInterval(timer);
      ended.abort();
    };
  }, [path, period, occasion]);
  return found;
}
