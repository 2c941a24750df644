// Shows the rows and the progress of a search as they arrive, and opens a record in its row.

import { UNREACHABLE, fetchMain, find, parse, refusalOf, say, update, withPrefix } from "./dom.js";
import { offerLocalTime, showTimes } from "./times.js";

/**
 * @typedef {object} Line
 * @property {string} [row] HTML to insert at `place`, in a list of at most `limit` rows.
 * @property {number} [place]
 * @property {number} [limit]
 * @property {string} [reading] Says how the search was understood.
 * @property {string} [status]
 * @property {string} [delay] Replaces the status while nothing happens.
 * @property {number} [progress]
 * @property {string[]} [warnings]
 * @property {string | null} [next] The URL of the next page.
 * @property {boolean} [can_export] Is false if an export of this search would fail.
 * @property {boolean} [done]
 * @property {string} [error]
 */

/**
 * @param {string} id
 * @returns {HTMLElement}
 */
const part = (id) => find(`#${id}`, HTMLElement);

/**
 * @param {Response} response
 * @returns {AsyncGenerator<Line>}
 */
async function* linesOf(response) {
  const error = await refusalOf(response);
  if (error !== undefined) {
    yield { error };
    return;
  }
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) yield JSON.parse(line);
  }
}

/** @param {Line} line */
function show(line) {
  const rows = part("rows");
  if (line.row) {
    const row = parse(line.row);
    showTimes(row);
    rows.insertBefore(row, rows.children[line.place ?? 0] ?? null);
    // A record that the user is reading stays at the end of the list.
    for (const extra of [...rows.children].slice(line.limit ?? Infinity)) {
      if (!extra.hasAttribute("open")) extra.remove();
    }
  }
  if (line.reading) say(part("reading"), line.reading);
  const status = line.status ?? line.delay;
  if (status) say(part("status"), status);
  if (line.warnings) say(part("warnings"), line.warnings.join("\n"));
  if (line.progress !== undefined) find("progress", HTMLProgressElement).value = line.progress;
  if (line.next) Object.assign(part("next"), { href: withPrefix(line.next), hidden: false });
  if (line.can_export === false) for (const link of document.querySelectorAll(".export")) link.remove();
  part("none").hidden = rows.hasChildNodes() || line.progress !== undefined || !line.status || !part("warnings").hidden;
}

/**
 * @param {HTMLDetailsElement} row
 * @param {string} url
 */
async function open(row, url) {
  const shown = find(".detail > *", HTMLElement, row);
  const record = (await fetchMain(url))?.querySelector("#record, #error");
  if (record) update(shown, record);
  else say(shown, UNREACHABLE);
}

/** @param {MouseEvent} event */
function onClick(event) {
  if (!(event.target instanceof Element)) return;
  const [row, view] = [event.target.closest("details"), event.target.closest(".tabs a")];
  if (row && view instanceof HTMLAnchorElement) {
    event.preventDefault();
    void open(row, view.href);
  } else if (row && !row.open) {
    void open(row, withPrefix(row.dataset.url ?? ""));
  }
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  if (!(event.target instanceof Element)) return;
  const row = event.target.matches("summary") ? event.target.parentElement : null;
  const below = event.target.matches("body, main") ? part("rows").firstElementChild : row?.nextElementSibling;
  const next = { ArrowDown: below, ArrowUp: row?.previousElementSibling }[event.key];
  if (!next) return;
  event.preventDefault();
  find("summary", HTMLElement, next).focus();
}

export async function search() {
  const [results, stop] = [part("results"), new AbortController()];
  offerLocalTime();
  results.addEventListener("click", onClick);
  addEventListener("keydown", onKey);
  part("stop").addEventListener("click", () => stop.abort());
  addEventListener("keydown", (event) => event.key === "Escape" && stop.abort());
  addEventListener("pagehide", () => stop.abort());
  /** @type {Line} */
  let last = {};
  try {
    const response = await fetch(withPrefix(results.dataset.url ?? ""), { signal: stop.signal });
    for await (last of linesOf(response)) show(last);
  } catch {
    // A broken stream lacks its last line.
  }
  if (!last.done) {
    const searched = find("progress", HTMLProgressElement).position >= 0 ? part("status").textContent : "";
    part("none").hidden = true;
    say(part("status"), `Stopped. ${searched}`);
    if (!stop.signal.aborted) say(part("failure"), last.error ?? `${UNREACHABLE} Then search again.`);
  }
  part("stop").hidden = find("progress", HTMLElement).hidden = true;
}

/**
 * Copies the stored bytes, not their formatted view.
 * @param {HTMLElement} button
 */
export async function copy(button) {
  try {
    const response = await fetch(withPrefix(button.dataset.copy ?? ""), { redirect: "error" });
    if (!response.ok) throw new Error(response.statusText);
    await navigator.clipboard.writeText(await response.text());
    button.textContent = "Copied";
  } catch {
    button.textContent = "Cannot copy; download it";
  }
}
