// The list of services.

import { html, useState } from "../vendor/htm-preact.js";
import { CountUp, StatusBar, Table, useMesh } from "../parts/common.js";
import { brief, useTraffic } from "./traffic.js";

export function Services() {
  const { services } = useMesh();
  const traffic = useTraffic();
  const [text, setText] = useState("");
  const wanted = text.trim().toLowerCase();
  const rows = services.filter(({ name }) => name.toLowerCase().includes(wanted));
  const columns = [
    { name: "Service", cell: (row) => html`<a href=${`#/services/${encodeURIComponent(row.name)}`}>${row.name}</a>` },
    { name: "Instances", cell: (row) => html`<${CountUp} service=${row} />` },
    { name: "Statuses", cell: (row) => html`<${StatusBar} service=${row} />` },
    traffic.size > 0 && {
      name: "Traffic rules",
      cell: ({ name }) => traffic.has(name) && html`<code>${brief(traffic.get(name))}</code>`,
    },
  ];
  return html`
    <h1>Services</h1>
    <section class="card">
      <div class="filters">
        <label>Search <input type="search" value=${text} onInput=${(event) => setText(event.target.value)} /></label>
        <p class="quiet small" role="status">${rows.length.toLocaleString("en")} of ${services.length.toLocaleString("en")}</p>
      </div>
      <${Table} caption="Services" columns=${columns.filter(Boolean)} rows=${rows} keyOf=${(row) => row.name} />
    </section>
  `;
}
