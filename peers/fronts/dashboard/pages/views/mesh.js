// The picture of the mesh, large.

export { Members as Mesh } from "./members.js";
