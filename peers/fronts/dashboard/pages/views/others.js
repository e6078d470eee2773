// The views that the first screen does not need; main.js loads them after it.

export { Events } from "./events.js";
export { Instance } from "./instance.js";
export { Instances } from "./instances.js";
export { Key, Keys } from "./keys.js";
export { Member } from "./member.js";
export { Members } from "./members.js";
export { Mesh } from "./mesh.js";
export { Region, Regions } from "./regions.js";
export { Service } from "./service.js";
export { Services } from "./services.js";
