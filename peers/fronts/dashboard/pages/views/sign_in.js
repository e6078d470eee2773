// The form for a token, in place of any view while the peer refuses to answer; and who is signed in.

import { html, useEffect, useRef } from "../vendor/htm-preact.js";
import { askForToken, signIn } from "../state/mesh.js";
import { hasToken, setToken } from "../state/requests.js";
import { useMesh } from "../parts/common.js";

export function SignIn({ refusal }) {
  const field = useRef(null);
  useEffect(() => field.current.focus(), []);
  const enter = (event) => {
    event.preventDefault();
    signIn(field.current.value.trim());
  };
  // A header cannot hold other characters than those of the pattern.
  // Without a token, the refusal would only repeat that one is needed.
  return html`<form class="card sign-in" onSubmit=${enter}>
    <h1>Sign in</h1>
    <p>Enter a token from this peer's token file. The browser keeps it until you sign out or close this tab.</p>
    <label>Token <input type="password" autocomplete="off" pattern="[ -~]+" required ref=${field} /></label>
    ${hasToken() && refusal && html`<p class="notice bad" role="alert">${refusal}</p>`}
    <div class="actions">
      <button class="main">Sign in</button>
      ${(hasToken() || !refusal) && html`<button type="button" onClick=${signOut}>Cancel</button>`}
    </div>
  </form>`;
}

/** A reload also drops all that the page has read with the token. */
function signOut() {
  setToken("");
  location.reload();
}

/** The line with the token's name; a peer without tokens has none. */
export function Account() {
  const { caller, refusal, wantsToken } = useMesh();
  if (!caller.scopes || refusal || wantsToken) return null;
  return html`<aside class="account small" aria-label="Account">
    <span class="quiet" title=${`Scopes: ${caller.scopes.join(", ")}`}>
      ${caller.name ? html`Signed in as <strong><bdi>${caller.name}</bdi></strong>` : "Not signed in"}
    </span>
    <button class="small" onClick=${hasToken() ? signOut : askForToken}>${hasToken() ? "Sign out" : "Sign in"}</button>
  </aside>`;
}
