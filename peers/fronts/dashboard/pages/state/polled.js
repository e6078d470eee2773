// Documents that the peer renews at a fixed pace, such as the values of charts.

import { useEffect, useState } from "../vendor/htm-preact.js";
import { ask, Refused } from "./requests.js";

/**
 * Return the latest document of a path, or null before the first one; a hidden tab asks for nothing.
 *
 * It is loaded every `period` milliseconds, and whenever `occasion` changes.
 * If the peer refuses the request, the document is `{error, code}`, with its sentence and HTTP status.
 */
export function usePolled(path, period, occasion) {
  const [found, setFound] = useState(null);
  useEffect(() => {
    const ended = new AbortController();
    const { signal } = ended;
    let isAsking = false;
    const look = async () => {
      if (isAsking || document.hidden) return;
      isAsking = true;
      try {
        setFound(await ask(path, { signal }));
      } catch (error) {
        // After other errors the old values stay; the frame says that the peer does not respond.
        if (error instanceof Refused && error.status < 429) setFound({ error: error.message, code: error.status });
      }
      isAsking = false;
    };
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
