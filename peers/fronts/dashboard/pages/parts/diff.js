// The differences between two texts, line by line.

const MOST = 2000;

/**
 * Return the lines of both texts as `{kind, line}`; `kind` is "same", "removed" or "added".
 *
 * It is the longest common subsequence; of a longer change, all lines count as replaced.
 * A line that was replaced by another one has the range that `differs`, as two places.
 */
export function diff(before, after) {
  const lines = compare(before, after);
  for (let from = 0, to; from < lines.length; from = to) {
    for (to = from; to < lines.length && lines[to].kind !== "same"; to++);
    const changed = lines.slice(from, to);
    const added = changed.filter(({ kind }) => kind === "added");
    changed.filter(({ kind }) => kind === "removed").forEach((each, place) => point(each, added[place]));
    to++;
  }
  return lines;
}

/** Note where two lines differ, if they share a beginning or an end. */
function point(removed, added) {
  if (!added) return;
  const [one, other] = [removed.line, added.line];
  const most = Math.min(one.length, other.length);
  let head = 0;
  while (head < most && one[head] === other[head]) head++;
  let tail = 0;
  while (tail < most - head && one.at(-1 - tail) === other.at(-1 - tail)) tail++;
  if (!head && !tail) return;
  removed.differs = [head, one.length - tail];
  added.differs = [head, other.length - tail];
}

function compare(before, after) {
  const [old, now] = [before, after].map((text) => (text === "" ? [] : text.split("\n")));
  const most = Math.min(old.length, now.length);
  let head = 0;
  while (head < most && old[head] === now[head]) head++;
  let tail = 0;
  while (tail < most - head && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
  const same = (line) => ({ kind: "same", line });
  const middle = align(old.slice(head, old.length - tail), now.slice(head, now.length - tail));
  return [...old.slice(0, head).map(same), ...middle, ...old.slice(old.length - tail).map(same)];
}

function align(old, now) {
  if (old.length > MOST || now.length > MOST) {
    return [...old.map((line) => ({ kind: "removed", line })), ...now.map((line) => ({ kind: "added", line }))];
  }
  // common[i][j]: how many lines old[i..] and now[j..] have in common.
  const common = Array.from({ length: old.length + 1 }, () => new Uint16Array(now.length + 1));
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = now.length - 1; j >= 0; j--) {
      common[i][j] = old[i] === now[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const lines = [];
  let i = 0;
  let j = 0;
  while (i < old.length || j < now.length) {
    if (i < old.length && j < now.length && old[i] === now[j]) {
      lines.push({ kind: "same", line: old[i++] });
      j++;
    } else if (j === now.length || (i < old.length && common[i + 1][j] >= common[i][j + 1])) {
      lines.push({ kind: "removed", line: old[i++] });
    } else {
      lines.push({ kind: "added", line: now[j++] });
    }
  }
  return lines;
}
