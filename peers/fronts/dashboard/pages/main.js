// The frame of the page: the header, and the view that the address names.

import { html, render, useEffect, useErrorBoundary, useLayoutEffect, useRef, useState } from "./vendor/htm-preact.js";
import { useAddress } from "./state/address.js";
import { live } from "./state/mesh.js";
import { restoreScroll } from "./state/scroll.js";
import { Actions } from "./parts/actions.js";
import { loadLibrary } from "./parts/chart.js";
import { useMesh } from "./parts/common.js";
import { Header } from "./parts/header.js";
import { Demo } from "./views/demo.js";
import { Overview } from "./views/overview.js";
import { Account, SignIn } from "./views/sign_in.js";

// In milliseconds: the other views load by then in any case, since the peer may stop answering.
const AFTER_FIRST_SCREEN = 1500;
let others;
const loadOthers = async () => (others = await import("./views/others.js"));

/** Return a view of others.js, which waits until that is loaded. */
function later(name) {
  return (given) => {
    const [outcome, setOutcome] = useState(null);
    useEffect(() => void (others || loadOthers().then(setOutcome, setOutcome)), []);
    if (outcome instanceof Error) throw new Error("its files failed to load; reload the page");
    return others ? html`<${others[name]} ...${given} />` : html`<p class="empty" role="status">Loading …</p>`;
  };
}

// `One` is the page of one thing of the view; it gets the name as `about`.
const VIEWS = [
  { view: "", title: "Overview", All: Overview },
  { view: "services", title: "Services", All: later("Services"), One: later("Service") },
  { view: "instances", title: "Instances", All: later("Instances"), One: later("Instance") },
  { view: "members", title: "Members", All: later("Members"), One: later("Member") },
  { view: "mesh", title: "Mesh", All: later("Mesh") },
  { view: "regions", title: "Regions", All: later("Regions"), One: later("Region") },
  { view: "events", title: "Events", All: later("Events") },
  { view: "keys", title: "KV store", All: later("Keys"), One: later("Key") },
];

function App() {
  const { info, refusal, wantsToken } = useMesh();
  const { view, name, visit } = useAddress();
  const shown = VIEWS.find((each) => each.view === view) ?? VIEWS[0];
  const about = shown.One ? name : "";
  const offered = VIEWS.filter((each) => each.view !== "regions" || each === shown || info?.regions?.length > 1);
  const content = useRef(null);
  useLayoutEffect(() => {
    // Screen readers and the Tab key continue at the new view.
    if (visit > 0) content.current.focus({ preventScroll: true });
    return restoreScroll();
  }, [visit]);
  useEffect(() => {
    document.title = [about, shown.title, info?.name, "Gossamer"].filter(Boolean).join(" · ");
  }, [about, shown, info?.name]);
  const skip = (event) => {
    event.preventDefault();
    content.current.focus();
  };
  return html`
    <a class="skip" href="#content" onClick=${skip}>Skip to content</a>
    <${Header} views=${offered} shown=${shown} />
    ${"demo" in document.body.dataset && html`<${Demo} />`}
    <${Account} />
    <main id="content" tabindex="-1" ref=${content}>
      ${refusal || wantsToken
        ? html`<${SignIn} refusal=${refusal} />`
        : info
          ? html`<${Guarded} View=${about ? shown.One : shown.All} about=${about} key=${`${shown.view}/${about}`} />`
          : html`<p class="empty" role="status">Loading …</p>`}
    </main>
    <${Actions} />
  `;
}

/** A view; if it fails, the page says so and does not keep an old state as if it were live. */
function Guarded({ View, about }) {
  const [error, retry] = useErrorBoundary((found) => reportError(found));
  if (!error) return html`<${View} about=${about} />`;
  return html`<div class="notice bad title" role="alert">
    This view cannot be shown: ${String(error)} <button onClick=${retry}>Try again</button>
  </div>`;
}

render(html`<${App} />`, document.body);
live();
loadLibrary();
setTimeout(() => loadOthers().catch(() => {}), /^#\/?\w/.test(location.hash) ? 0 : AFTER_FIRST_SCREEN);
