// The bar of `gossamer demo --web`: one row of buttons that cut a zone, crash a host and deploy.
//
// The page can only talk to its own peer.  So the bar never offers to crash that one: nobody could
// start it again from here.

import { html, useState } from "../vendor/htm-preact.js";
import { usePolled } from "../state/polled.js";
import { send } from "../state/requests.js";

// In milliseconds.
const PERIOD = 1500;

export function Demo() {
  const [clicks, setClicks] = useState(0);
  const [error, setError] = useState("");
  const network = usePolled("demo/network", PERIOD, clicks);
  const act = (...segments) =>
    send("POST", `demo/${segments.map(encodeURIComponent).join("/")}`)
      .then(() => setError(""), ({ message }) => setError(message))
      .then(() => setClicks((before) => before + 1));
  // The row is there before its content, so that the page does not jump.
  return html`<aside class="demo" aria-label="Demonstration">
    <div>
      <strong>Demo</strong>
      ${network &&
      html`<${Zones} network=${network} act=${act} />
        <${Hosts} network=${network} act=${act} />
        <${Deploy} network=${network} act=${act} />
        <p role="status">${error || progressOf(network.deploy)}</p>
        <${OtherSide} network=${network} />`}
    </div>
  </aside>`;
}

function Pick({ label, value, options, choose, disabled }) {
  return html`<select aria-label=${label} value=${value} disabled=${disabled} onChange=${(event) => choose(event.target.value)}>
    ${options.map(([name, text = name]) => html`<option key=${name} value=${name}>${text}</option>`)}
  </select>`;
}

function Zones({ network: { peers, cut }, act }) {
  const zones = [...new Set(peers.map((peer) => peer.zone))].sort();
  const [chosen, choose] = useState("eu-south");
  const far = new Set(peers.filter((peer) => peer.side).map((peer) => peer.zone));
  const zone = far.size === 1 ? [...far][0] : chosen;
  return html`<div class="demo-group">
    <${Pick} label="Zone to cut" value=${zone} options=${zones.map((name) => [name])} choose=${choose} disabled=${cut} />
    <button class=${cut ? "small main" : "small"} onClick=${() => (cut ? act("heal") : act("cut", zone))}>
      ${cut ? "Heal network" : "Cut zone"}
    </button>
  </div>`;
}

function Hosts({ network: { peers, name }, act }) {
  const others = peers.filter((peer) => peer.name !== name);
  const [chosen, choose] = useState(null);
  const host =
    others.find((peer) => peer.name === chosen) ??
    others.find((peer) => peer.state === "crashed") ??
    others.find((peer) => peer.zone === "eu-west") ??
    others[0];
  const isOff = host.state === "crashed";
  const options = others.map((peer) => [peer.name, peer.state === "crashed" ? `${peer.name} (off)` : peer.name]);
  const change = () => {
    choose(host.name);
    if (host.state !== "waiting") act(isOff ? "start" : "crash", host.name);
  };
  return html`<div class="demo-group">
    <${Pick} label="Host to crash or start" value=${host.name} options=${options.sort()} choose=${choose} />
    <button class=${isOff ? "small main" : "small"} aria-disabled=${host.state === "waiting"} onClick=${change}>
      ${host.state === "running" ? "Crash host" : "Start host"}
    </button>
  </div>`;
}

function Deploy({ network: { deployable, deploy }, act }) {
  const [chosen, choose] = useState(deployable[0]);
  // Not `disabled`, which would take the focus away from the button.
  return html`<div class="demo-group">
    <${Pick} label="Service to deploy" value=${chosen} options=${deployable.map((name) => [name])} choose=${choose} />
    <button class="small" aria-disabled=${Boolean(deploy)} onClick=${() => deploy || act("deploy", chosen)}>Deploy</button>
  </div>`;
}

function progressOf(deploy) {
  if (!deploy) return "";
  const { service, done, instances } = deploy;
  return html`<a href=${`#/services/${encodeURIComponent(service)}`}><span class="demo-long">Deploying ${service}: </span>${done} of ${instances}</a>`;
}

/** A link to the dashboard of a peer beyond the partition. */
function OtherSide({ network: { peers, name } }) {
  const { side } = peers.find((peer) => peer.name === name);
  const other = peers.find((peer) => peer.side !== side && peer.state === "running");
  return other && html`<a href=${other.url}><span class="demo-long">See it from the </span>other side</a>`;
}
