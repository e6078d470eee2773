// The frame of the page: the header, and the view that the address names.

import { html, render, useEffect, useErrorBoundary, useLayoutEffect, useRef } from "./vendor/htm-preact.js";
import { useAddress } from "./state/address.js";
import { live } from "./state/mesh.js";
import { restoreScroll } from "./state/scroll.js";
import { Actions } from "./parts/actions.js";
import { useMesh } from "./parts/common.js";
import { Header } from "./parts/header.js";
import { Demo } from "./views/demo.js";
import { Events } from "./views/events.js";
import { Instances } from "./views/instances.js";
import { Key, Keys } from "./views/keys.js";
import { Member } from "./views/member.js";
import { Members } from "./views/members.js";
import { Mesh } from "./views/mesh.js";
import { Overview } from "./views/overview.js";
import { Service } from "./views/service.js";
import { Services } from "./views/services.js";
import { SignIn } from "./views/sign_in.js";

// `One` is the page of one thing of the view; it gets the name as `about`.
const VIEWS = [
  { view: "", title: "Overview", All: Overview },
  { view: "services", title: "Services", All: Services, One: Service },
  { view: "instances", title: "Instances", All: Instances },
  { view: "members", title: "Members", All: Members, One: Member },
  { view: "mesh", title: "Mesh", All: Mesh },
  { view: "events", title: "Events", All: Events },
  { view: "keys", title: "Keys", All: Keys, One: Key },
];

function App() {
  const { info, refusal } = useMesh();
  const { view, name, visit } = useAddress();
  const shown = VIEWS.find((each) => each.view === view) ?? VIEWS[0];
  const about = shown.One ? name : "";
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
    <a class="skip" href="#content" onClick=${skip}>Skip to the content</a>
    <${Header} views=${VIEWS} shown=${shown} />
    ${"demo" in document.body.dataset && html`<${Demo} />`}
    <main id="content" tabindex="-1" ref=${content}>
      ${refusal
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
