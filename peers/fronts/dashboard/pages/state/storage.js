// Storage of the browser: for this tab, or for the next visit.
//
// Browsers whose user has disabled storage throw an error; then values last as long as the page.

export const forTab = open("sessionStorage");
export const forBrowser = open("localStorage");

function open(name) {
  try {
    return window[name];
  } catch {
    const kept = new Map();
    return {
      getItem: (key) => kept.get(key) ?? null,
      setItem: (key, value) => kept.set(key, value),
      removeItem: (key) => kept.delete(key),
    };
  }
}
