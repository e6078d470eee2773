// The buttons of `gossamer demo --web`, which change the network under eight peers.

import { html, useEffect, useState } from "../vendor/htm-preact.js";
import { ask, send } from "../state/requests.js";
import { DigestMark } from "./members.js";

export function Demo() {
  const [network, setNetwork] = useState(null);
  const look = () => ask("demo/network").then(setNetwork, () => {});
  useEffect(() => {
    look();
    const timer = setInterval(look, 500);
    return () => clearInterval(timer);
  }, []);
  if (!network) return null;
  const act = (path) => () => send("POST", `demo/${path}`).then(look, () => {});
  const digests = [...new Set(network.peers.map((peer) => peer.root).filter(Boolean))];
  return html`<aside class="demo" aria-label="Demonstration">
    <div class="card">
      <header>
        <h2>Eight peers in one process</h2>
        ${network.cut
          ? html`<button class="main" onClick=${act("heal")}>Heal the network</button>`
          : html`<button class="main" onClick=${act("cut")}>Partition the network</button>`}
      </header>
      <p class="quiet small">
        Peers with the same letter have the same records. Open the page of a peer on the other side of a partition, and compare.
      </p>
      <ul class="tiles">
        ${network.peers.map((peer) => {
          const place = digests.indexOf(peer.root);
          const runs = peer.state === "running";
          return html`<li class=${`tile ${runs ? `root-${place % 6}` : "gone"}`} key=${peer.name}>
            ${runs
              ? html`<${DigestMark} place=${place} /> <a href=${peer.url}>${peer.name}</a>${" "}
                  <button class="small" onClick=${act(`crash/${peer.name}`)} aria-label=${`Crash ${peer.name}`}>Crash</button>`
              : html`${peer.name} (${peer.state})${" "}
                  ${peer.state === "crashed" &&
                  html`<button class="small" onClick=${act(`start/${peer.name}`)} aria-label=${`Start ${peer.name}`}>Start</button>`}`}
          </li>`;
        })}
      </ul>
    </div>
  </aside>`;
}
