// Reloads the contents of a page: every few seconds while it is visible, and when its filter changes.

import { UNREACHABLE, fetchMain, find, say, update } from "./dom.js";

const INTERVAL_MS = 5000;

let latest = 0;
let timer = 0;

/** @param {number} delayMs */
export function refreshAfter(delayMs) {
  const request = ++latest;
  clearTimeout(timer);
  timer = setTimeout(async () => {
    const fresh = await fetchMain(location.href);
    if (request !== latest) return;
    say(find("#offline", HTMLElement), fresh ? "" : `${UNREACHABLE} This page keeps trying.`);
    // The scripts of a page start only when it is loaded.
    if (fresh && document.querySelector("#error") && !fresh.querySelector("#error")) location.reload();
    else if (fresh) update(find("#main", HTMLElement), fresh);
    if (fresh) keepFresh();
    else refreshAfter(INTERVAL_MS);
  }, delayMs);
}

/** @param {number} [delayMs] */
export function keepFresh(delayMs = INTERVAL_MS) {
  if (!document.hidden && document.querySelector("[data-live]")) refreshAfter(delayMs);
}
