// The sort order of names.

const { compare } = new Intl.Collator("en", { numeric: true });

/** Put `web-2` before `web-10`. */
export function inOrder(one, other) {
  return compare(one, other) || (one < other ? -1 : 1);
}
