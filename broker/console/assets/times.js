// Shows the times of records in UTC or in the browser's time zone, and remembers the choice.

import { find } from "./dom.js";

const CHOICE = "ottla-local-time";
const MINUTE_MS = 60_000;
// The broker shows a missing timestamp, and one beyond the year 9999, in other ways.
const MAX_MS = Date.UTC(9999, 0);

/** @param {ParentNode} root */
export function showTimes(root) {
  const isLocal = find("#local", HTMLInputElement).checked;
  for (const cell of root.querySelectorAll("[data-ms]")) {
    const timeMs = Number(cell.getAttribute("data-ms"));
    if (timeMs < 0 || timeMs > MAX_MS) continue;
    const shiftMs = isLocal ? new Date(timeMs).getTimezoneOffset() * MINUTE_MS : 0;
    cell.textContent = new Date(timeMs - shiftMs).toISOString().replace("T", " ").replace("Z", "");
  }
}

export function offerLocalTime() {
  const box = find("#local", HTMLInputElement);
  const apply = () => {
    const zone = box.checked ? Intl.DateTimeFormat().resolvedOptions().timeZone : "UTC";
    find("#zone", HTMLElement).textContent = `Time (${zone})`;
    showTimes(document);
  };
  box.checked = localStorage.getItem(CHOICE) === "true";
  box.addEventListener("change", () => {
    localStorage.setItem(CHOICE, String(box.checked));
    apply();
  });
  apply();
}
