// The search field of the header.  The key `/` leads to it; it leads to a service, a member or a list.
//
// It looks only at the names that the page has, and sends no request.  The lists search the rest.

import { html, useEffect, useRef, useState } from "../vendor/htm-preact.js";
import { link } from "../state/address.js";
import { mesh } from "../state/mesh.js";

const NAMES = 6;
const LISTS = ["services", "instances", "members", "events", "keys"];

/** Return the places to go for a text: the names that have it, closest first, then the lists. */
function placesOf(text) {
  const wanted = text.toLowerCase();
  const among = (things, view, note) =>
    things
      .filter(({ name }) => name.toLowerCase().includes(wanted))
      .map(({ name }) => ({ name, note, href: link(view, name), at: name.toLowerCase().indexOf(wanted) }));
  const names = [...among(mesh.services, "services", "service"), ...among(mesh.members, "members", "member")];
  names.sort((one, other) => one.at - other.at || one.name.length - other.name.length);
  const lists = LISTS.map((view) => ({ name: `Search ${view}`, note: text, href: link(view, "", { q: text }) }));
  return [...names.slice(0, NAMES), ...lists];
}

export function QuickSearch() {
  const field = useRef(null);
  const [text, setText] = useState("");
  const [steps, setSteps] = useState(0);
  useEffect(() => {
    const focus = (event) => {
      if (event.key !== "/" || event.metaKey || event.target.closest("input, textarea, select, dialog")) return;
      event.preventDefault();
      field.current.focus();
    };
    document.addEventListener("keydown", focus);
    return () => document.removeEventListener("keydown", focus);
  }, []);
  const places = text.trim() ? placesOf(text.trim()) : [];
  const chosen = places.at(steps % places.length);
  const type = (typed) => {
    setText(typed);
    setSteps(0);
  };
  const go = ({ href }) => {
    field.current.blur();
    location.hash = href;
  };
  const press = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) {
      event.preventDefault();
      setSteps(steps + step);
    } else if (event.key === "Enter" && chosen && !event.isComposing) go(chosen);
    else if (event.key === "Escape") field.current.blur();
  };
  // A press on the list must leave the focus in the field, or the list would close before the click.
  return html`<div class="quick" role="search">
    <svg viewBox="0 0 16 16" aria-hidden="true"><circle cx="7" cy="7" r="4.5" /><path d="m10.5 10.5 4 4" /></svg>
    <input
      role="combobox"
      aria-label="Go to"
      aria-keyshortcuts="/"
      aria-controls="places"
      aria-expanded=${String(places.length > 0)}
      aria-activedescendant=${chosen && `place-${places.indexOf(chosen)}`}
      placeholder="Search"
      autocomplete="off"
      autocapitalize="off"
      value=${text}
      onInput=${(event) => type(event.target.value)}
      onKeyDown=${press}
      onBlur=${() => type("")}
      ref=${field}
    />
    <kbd aria-hidden="true">/</kbd>
    <ul id="places" role="listbox" aria-label="Places" hidden=${!chosen} onMouseDown=${(event) => event.preventDefault()}>
      ${places.map(
        (place, index) => html`<li id=${`place-${index}`} role="option" aria-selected=${String(place === chosen)} onClick=${() => go(place)}>
          <span>${place.name}</span> <span class="quiet">${place.note}</span>
        </li>`,
      )}
    </ul>
  </div>`;
}
