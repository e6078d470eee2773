// The form for a token, in place of any view while the peer refuses to answer.

import { html, useEffect, useRef } from "../vendor/htm-preact.js";
import { refresh } from "../state/mesh.js";
import { setToken } from "../state/requests.js";

export function SignIn({ refusal }) {
  const field = useRef(null);
  // Before the first try, the refusal would only repeat that a token is needed.
  const isTried = useRef(false);
  useEffect(() => field.current.focus(), []);
  const enter = (event) => {
    event.preventDefault();
    setToken(field.current.value.trim());
    isTried.current = true;
    refresh();
  };
  // A header cannot hold other characters than those of the pattern.
  return html`<form class="card sign-in" onSubmit=${enter}>
    <h1>Sign in</h1>
    <p>Enter a token from this peer's token file. The browser keeps it until you close this tab.</p>
    <label>Token <input type="password" autocomplete="off" pattern="[ -~]+" required ref=${field} /></label>
    ${isTried.current && html`<p class="notice bad" role="alert">${refusal}</p>`}
    <button class="main">Sign in</button>
  </form>`;
}
