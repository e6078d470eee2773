// A link leads to the top of a view, and the back button to where you were.
//
// Browsers do this by themselves only for content that is there at once; a view loads its own later.

// In milliseconds: how long a view may take to grow to its former height.
const PATIENCE = 2000;

history.scrollRestoration = "manual";

let noting;
addEventListener("scroll", () => {
  clearTimeout(noting);
  noting = setTimeout(note, 150);
});
// A click may leave the view before the timer ends.
addEventListener("click", note, { capture: true });
// The entry changes before the view does: the timer would write the old view's place into it.
addEventListener("popstate", () => clearTimeout(noting));

function note() {
  if (scrollY !== (history.state?.top ?? 0)) history.replaceState({ top: scrollY }, "");
}

/** Scroll to the place of the history's current entry; return a function that stops trying. */
export function restoreScroll() {
  const top = history.state?.top ?? 0;
  scrollTo(0, top);
  const growth = new ResizeObserver(() => {
    scrollTo(0, top);
    if (scrollY >= top - 1) growth.disconnect();
  });
  if (scrollY < top - 1) growth.observe(document.body);
  setTimeout(() => growth.disconnect(), PATIENCE);
  return () => growth.disconnect();
}
