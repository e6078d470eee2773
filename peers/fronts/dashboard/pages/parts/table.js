// A table that shows one page of its rows; the sorting and the page are in the address.

import { html, useMemo, useRef } from "../vendor/htm-preact.js";
import { useQuery } from "../state/address.js";

const ROWS = 100;

const { compare } = new Intl.Collator("en", { numeric: true });

/**
 * `columns` are `{name, cell, sortBy, key, main, number, rare, below}`:
 * - `sortBy` gives a row's number or text.  The address then has `sort=KEY` or `sort=-KEY`, where
 *   `key` is the name in small letters unless you give one.  Numbers sort largest first at the first click.
 * - A phone shows only the `main` columns, if there are any.
 * - A `rare` one is left out while all its cells are empty.
 * - One with long texts goes `below` the others, so that these keep their width.
 *
 * `keyOf` returns the identity of a row, so that updates keep its element.
 * `sort` is the sorting while the address has none.  `size` is the number of rows of a page.
 * With `total`, the peer has sorted and cut: `rows` are the page `page` (from 1) of so many.
 * `prefix` goes before `sort` and `page` in the address, for the second table of a view.
 */
export function Table({ caption, columns: all, rows, keyOf, sort: usual = "", size = ROWS, total, prefix = "" }) {
  const [query, change] = useQuery();
  const top = useRef(null);
  const sort = query[`${prefix}sort`] ?? usual;
  const isCut = total !== undefined;
  const sorted = useMemo(() => (isCut ? rows : sortRows(rows, all, sort)), [rows, sort, isCut]);
  const count = total ?? rows.length;
  const last = Math.max(1, Math.ceil(count / size));
  const page = Math.min(Math.max(1, parseInt(query[`${prefix}page`]) || 1), last);
  const from = (page - 1) * size;
  const part = isCut ? rows : sorted.slice(from, from + size);
  const below = all.filter((column) => column.below);
  const columns = all.filter(({ rare, cell, below }) => !below && (!rare || part.some((row) => isFull(cell(row)))));
  const hasMain = all.some(({ main }) => main);
  const classOf = ({ number, main }) => `${number ? "number" : ""} ${hasMain && !main ? "minor" : ""}`;
  const sortAs = (next) => change({ [`${prefix}sort`]: next, [`${prefix}page`]: "" });
  const turnTo = (next) => {
    change({ [`${prefix}page`]: next > 1 && next });
    if (top.current.getBoundingClientRect().top < 0) top.current.scrollIntoView();
  };
  return html`
    <div class="scroll" tabindex="0" role="region" aria-label=${`Table: ${caption}`} ref=${top}>
      <table class="rows">
        <thead>
          <tr>
            ${columns.map((column) => html`<${Head} column=${column} kind=${classOf(column)} sort=${sort} sortAs=${sortAs} />`)}
          </tr>
        </thead>
        ${part.map(
          (row) => html`<tbody key=${keyOf(row)}>
            <tr>
              ${columns.map((column) => html`<td class=${classOf(column)}>${column.cell(row)}</td>`)}
            </tr>
            ${below.map(({ name, cell }) => {
              const found = cell(row);
              return isFull(found) && html`<tr class="below"><td data-name=${name} colspan=${columns.length}>${found}</td></tr>`;
            })}
          </tbody>`,
        )}
      </table>
    </div>
    ${last > 1 &&
    html`<div class="pager">
      <span class="quiet" role="status">
        ${(from + 1).toLocaleString("en")} to ${(from + part.length).toLocaleString("en")} of ${count.toLocaleString("en")}
      </span>
      <button onClick=${() => turnTo(page - 1)} disabled=${page === 1}>Previous</button>
      <button onClick=${() => turnTo(page + 1)} disabled=${page === last}>Next</button>
    </div>`}
  `;
}

function Head({ column, kind, sort, sortAs }) {
  if (!column.sortBy) return html`<th scope="col" class=${kind}>${column.name}</th>`;
  const key = keyOfColumn(column);
  const order = sort === key ? "ascending" : sort === `-${key}` ? "descending" : null;
  const isDown = order ? order === "ascending" : column.number;
  return html`<th scope="col" class=${kind} aria-sort=${order}>
    <button onClick=${() => sortAs(isDown ? `-${key}` : key)}>${column.name}</button>
  </th>`;
}

function keyOfColumn({ key, name }) {
  return key ?? name.toLowerCase().replaceAll(" ", "-");
}

/** Return the rows in order; those without a value come last in both directions. */
function sortRows(rows, columns, sort) {
  const column = columns.find((each) => each.sortBy && keyOfColumn(each) === sort.replace(/^-/, ""));
  if (!column) return rows;
  const sign = sort.startsWith("-") ? -1 : 1;
  const order = ([one], [other]) => {
    if (one === null || other === null) return (one === null) - (other === null);
    return sign * (typeof one === "string" ? compare(one, other) : one - other);
  };
  return rows
    .map((row) => [column.sortBy(row) ?? null, row])
    .sort(order)
    .map(([, row]) => row);
}

function isFull(cell) {
  return Array.isArray(cell) ? cell.some(isFull) : Boolean(cell);
}
