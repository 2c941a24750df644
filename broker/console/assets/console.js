// Connects a page to the scripts that it needs.

import { addPrefixToLinks, say, withPrefix } from "./dom.js";
import { onInput, onSubmit, showApplicableFields } from "./forms.js";
import { copy, search } from "./records.js";
import { keepFresh } from "./refresh.js";

addPrefixToLinks(document);
document.addEventListener("submit", onSubmit);
document.addEventListener("input", onInput);
document.addEventListener("visibilitychange", () => keepFresh(0));
document.addEventListener("click", ({ target }) => {
  if (target instanceof HTMLElement && target.dataset.copy) void copy(target);
});
document.addEventListener("keydown", (event) => {
  const field = document.querySelector("[type=search]");
  if (event.key === "/" && field instanceof HTMLElement && !document.activeElement?.matches("input, textarea")) {
    event.preventDefault();
    field.focus();
  }
});
// A page from the history has a stopped search and disabled buttons, and may belong to an ended session.
addEventListener("pageshow", (event) => (event.persisted ? location.reload() : showApplicableFields()));

const done = document.getElementById("done");
if (done) say(done, sessionStorage.getItem("notice") ?? "");
sessionStorage.removeItem("notice");

const destination = document.querySelector("[data-continue]")?.getAttribute("data-continue");
if (destination) location.replace(withPrefix(destination));

showApplicableFields();
keepFresh();
if (document.getElementById("results")) void search();
