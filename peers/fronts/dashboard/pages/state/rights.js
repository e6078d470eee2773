// What the page's token allows, so that the page offers nothing else.  The peer checks each request.
//
// The rules are those of `Scopes` in peers/system/http/_access_control.py.

import { mesh } from "./mesh.js";

const RULE_KEY = /^gossamer\/(?:traffic|failover)\/(.*)/s;

function patternsOf(verb) {
  return mesh.caller.scopes.filter((scope) => scope.startsWith(`${verb}:`)).map((scope) => scope.slice(verb.length + 1).normalize());
}

/** Whether a name matches a pattern with `*`, `?` and `[…]`, as in a shell. */
function matches(name, pattern) {
  const translate = (part, negation, members) => {
    if (members) return `[${negation && "^"}${members.replace(/[\\^[\]]/g, "\\$&")}]`;
    return { "*": ".*", "?": "." }[part] ?? `\\${part}`;
  };
  try {
    return name === pattern || new RegExp(`^${pattern.replace(/\[(!?)(.[^\]]*)\]|[\\^$.*+?()[\]{}|]/gs, translate)}$`, "su").test(name);
  } catch {
    return false; // an empty range, such as [z-a]
  }
}

function may(verb, name, applies = () => true) {
  return !mesh.caller.scopes || patternsOf(verb).some((pattern) => applies(pattern) && matches(name, pattern));
}

/** A pattern without a namespace is for the default one. */
function mayInNamespace(verb, service) {
  return may(verb, service, (pattern) => pattern.includes("/") === service.includes("/"));
}

export function mayOperate() {
  return mesh.caller.scopes?.includes("operate") ?? true;
}

export function mayChangeInstances(service) {
  return mayInNamespace("register", service);
}

export function mayWriteKey(key) {
  const service = key.match(RULE_KEY)?.[1];
  return service === undefined ? may("kv:write", key) : mayInNamespace("traffic", service);
}

/** Return the prefixes of the keys that may be read; `[""]` for all. */
export function readablePrefixes() {
  if (may("kv:read", "")) return [""];
  return patternsOf("kv:read").map((pattern) => pattern.slice(0, -1).replace(/\[(.)\]/g, "$1"));
}
