// The frame of the page: its head, and the choice of the view.

import { html, render, useEffect, useRef } from "./vendor/htm-preact.js";
import { live, refresh } from "./state/mesh.js";
import { setToken } from "./state/requests.js";
import { forBrowser } from "./state/storage.js";
import { link, useAddress } from "./state/address.js";
import { Actions } from "./parts/actions.js";
import { duration, moment, useClock, useMesh } from "./parts/common.js";
import { Overview } from "./views/overview.js";
import { Service } from "./views/service.js";
import * as instances from "./views/instances.js";
import { Member } from "./views/member.js";
import { Mesh } from "./views/mesh.js";
import { Services } from "./views/services.js";
import { Members } from "./views/members.js";
import { Events } from "./views/events.js";
import { Keys } from "./views/keys.js";
import { Demo } from "./views/demo.js";

const VIEWS = { overview: Overview, services: Services, instances: instances.Instances ?? Services, members: Members, mesh: Mesh, events: Events, keys: Keys };
// The page of one thing in a view; it gets the name as `about`.
const PAGES = { services: Service, members: Member, keys: Keys };

const theme = matchMedia("(prefers-color-scheme: dark)");

function paint() {
  const chosen = forBrowser.getItem("gossamer-theme");
  document.documentElement.dataset.theme = chosen ?? (theme.matches ? "dark" : "light");
}

function changeTheme() {
  const next = document.documentElement.dataset.theme === "dark" ? "light" : "dark";
  forBrowser.setItem("gossamer-theme", next);
  paint();
}

// In milliseconds: the page refreshes every ten seconds, even if nothing happens.
const OLD = 30_000;

/** Return the age of the shown state, and whether it is older than it should be. */
function useAge() {
  const now = useClock();
  const { stream, askedAt } = useMesh();
  const isOld = askedAt > 0 && (stream === "broken" || now - askedAt > OLD);
  return { isOld, age: html`<span aria-hidden="true">${duration((now - askedAt) / 1000)} old</span>` };
}

function Freshness() {
  const { stream, askedAt } = useMesh();
  const { isOld, age } = useAge();
  if (!askedAt || (stream !== "live" && !isOld)) return html`<span class="stream">connecting</span>`;
  return html`<span class=${`stream ${isOld ? "broken" : ""}`}>${isOld ? "no connection" : "live"}, ${age}</span>`;
}

/** A line that stays in sight while the peer does not answer. */
function Broken() {
  const { info, askedAt } = useMesh();
  const { isOld, age } = useAge();
  return html`<div class="broken-line" role="status">
    ${isOld &&
    html`<p><strong>${info.name} does not answer.</strong> You see its state of ${moment(askedAt)}, ${age}.</p>`}
  </div>`;
}

/** The form for a token, if the peer needs one. */
function Door({ refusal }) {
  const enter = (event) => {
    event.preventDefault();
    setToken(new FormData(event.target).get("token"));
    refresh();
  };
  return html`<form class="card" onSubmit=${enter}>
    <h1>This peer needs a token</h1>
    <p>${refusal}</p>
    <label>Token <input type="password" name="token" autocomplete="off" required /></label>
    <p class="quiet small">The browser stores it until you close this tab.</p>
    <div class="actions"><button class="main">Continue</button></div>
  </form>`;
}

function App() {
  const { info, refusal } = useMesh();
  const address = useAddress();
  const content = useRef(null);
  useEffect(() => {
    const turn = () => {
      content.current.focus({ preventScroll: true });
      scrollTo(0, 0);
    };
    addEventListener("hashchange", turn);
    return () => removeEventListener("hashchange", turn);
  }, []);
  useEffect(() => {
    document.title = info ? `${info.name} · Gossamer` : "Gossamer";
  }, [info?.name]);
  const view = Object.hasOwn(VIEWS, address.view) ? address.view : "overview";
  const about = address.name;
  const View = (about && PAGES[view]) || VIEWS[view];
  return html`
    <a class="skip" href="#content" onClick=${(event) => {
      event.preventDefault();
      content.current.focus();
    }}>Skip to the content</a>
    <header class="top">
      <div class="top-row">
        <a class="brand" href="#/"><img src="dashboard/icon.svg" alt="" />${info?.name ?? "Gossamer"}</a>
        <nav aria-label="Views">
          ${Object.keys(VIEWS).map(
            (name) =>
              html`<a href=${link(name)} aria-current=${name === view ? "page" : null}
                >${name[0].toUpperCase() + name.slice(1)}</a
              >`,
          )}
        </nav>
        <${Freshness} />
        <button class="small" onClick=${changeTheme}>Dark or light</button>
      </div>
      <${Broken} />
    </header>
    ${"demo" in document.body.dataset && html`<${Demo} />`}
    <main id="content" tabindex="-1" ref=${content}>
      ${refusal
        ? html`<${Door} refusal=${refusal} />`
        : info
          ? html`<${View} about=${about} key=${view + about} />`
          : html`<p class="quiet">Loading …</p>`}
    </main>
    <${Actions} />
  `;
}

paint();
theme.addEventListener("change", paint);
render(html`<${App} />`, document.body);
live();
