// Sends changes, applies filters as they are typed, and shows only the fields that apply.

import { UNREACHABLE, find, refusalOf, say, withPrefix } from "./dom.js";
import { refreshAfter } from "./refresh.js";

const TYPING_PAUSE_MS = 120;
const UNCERTAIN = "The change may have been made.";

/**
 * @param {HTMLFormElement} form
 * @returns {string}
 */
function urlOf(form) {
  const given = [...new FormData(form)].filter(([, value]) => value !== "");
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  return given.length > 0 ? `${location.pathname}?${query}` : location.pathname;
}

/** @param {HTMLFormElement} form */
async function send(form) {
  const button = find("button", HTMLButtonElement, form);
  const alert = find("[role=alert]", HTMLElement, form.querySelector("[role=alert]") ? form : document);
  button.disabled = true;
  say(alert, "");
  /** @type {{location?: string, notice?: string, error?: string}} */
  const result = await fetch(withPrefix(form.getAttribute("action") ?? ""), {
    method: "POST",
    headers: { "Content-Type": "application/json", "X-Ottla-Console": "1" },
    body: JSON.stringify(Object.fromEntries(new FormData(form))),
  })
    .then(async (response) => {
      const refusal = await refusalOf(response);
      if (refusal === undefined) return response.json();
      return { error: response.status >= 500 ? `${refusal} ${UNCERTAIN}` : refusal };
    })
    .catch(() => ({ error: `${UNREACHABLE} ${UNCERTAIN}` }));
  if (result.location) {
    sessionStorage.setItem("notice", result.notice ?? "");
    location.assign(withPrefix(result.location));
    return;
  }
  say(alert, result.error ?? UNREACHABLE);
  button.disabled = false;
  if (document.activeElement === document.body) button.focus();
}

/** An element with `data-when="name=value"` is shown while that option is selected. */
export function showApplicableFields() {
  for (const part of document.querySelectorAll("[data-when]")) {
    const [name, value] = (part.getAttribute("data-when") ?? "").split("=");
    const isHidden = part.toggleAttribute("hidden", find(`[name=${name}]`, HTMLSelectElement).value !== value);
    part.querySelector("input")?.toggleAttribute("disabled", isHidden);
  }
}

/** @param {SubmitEvent} event */
export function onSubmit(event) {
  if (!(event.target instanceof HTMLFormElement)) return;
  event.preventDefault();
  if (event.target.method === "post") void send(event.target);
  else location.assign(urlOf(event.target));
}

/** @param {Event} event */
export function onInput(event) {
  const form = event.target instanceof Element && event.target.closest("form");
  if (!form) return;
  showApplicableFields();
  if (form.matches(".filter")) {
    history.replaceState(null, "", urlOf(form));
    find("#main", HTMLElement).ariaBusy = "true";
    refreshAfter(TYPING_PAUSE_MS);
  } else if (form.querySelector("[name=preview]")) {
    // The preview no longer matches the fields.
    form.nextElementSibling?.remove();
  }
}
