// The picture of the mesh, large.

import { html } from "../vendor/htm-preact.js";
import { MeshPicture } from "./mesh_picture.js";

export function Mesh() {
  return html`<h1>Mesh</h1>
    <section class="card mesh-large" aria-label="Picture of the mesh"><${MeshPicture} /></section>`;
}
