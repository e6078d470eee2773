// A member's page.

export { Members as Member } from "./members.js";
