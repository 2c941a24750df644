// Finds and updates elements. The only HTML that scripts handle is what the broker has rendered and escaped.

export const UNREACHABLE = "The broker does not respond. Check that it is running, and any port forwarding to it.";

// The scripts are in /assets/VERSION, below any prefix of a proxy.
const PREFIX = new URL("../..", import.meta.url).pathname.replace(/\/$/, "");

/**
 * @param {string} path A path within the console, such as `/topics`.
 * @returns {string}
 */
export function withPrefix(path) {
  // Without the origin, a prefix that begins with two slashes would name another host.
  return location.origin + PREFIX + path;
}

/** @param {ParentNode} root Markup as it has come from the broker. */
export function addPrefixToLinks(root) {
  if (PREFIX === "") return;
  for (const link of root.querySelectorAll('a[href^="/"]')) {
    link.setAttribute("href", withPrefix(link.getAttribute("href") ?? ""));
  }
}

/**
 * Explains a response that is not the expected JSON: a refusal of the console, or the page of a proxy.
 * @param {Response} response
 * @returns {Promise<string | undefined>}
 */
export async function refusalOf(response) {
  const type = response.headers.get("Content-Type") ?? "";
  if (type.includes("json")) return undefined;
  if (type.startsWith("text/plain") && response.status < 500) return (await response.text()).trim();
  const status = `${response.status} ${response.statusText}`.trim();
  return `A proxy has answered instead of the broker, with the status ${status}.`;
}

/**
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @param {ParentNode} [root]
 * @returns {T}
 */
export function find(selector, type, root = document) {
  const found = root.querySelector(selector);
  if (!(found instanceof type)) throw new Error(`the page has no ${selector}`);
  return found;
}

/**
 * Shows a message, or hides its element if the text is empty.
 * @param {HTMLElement} element
 * @param {string} text
 */
export function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
  element.hidden = text === "";
}

/**
 * @param {string} html
 * @returns {DocumentFragment}
 */
export function parse(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  addPrefixToLinks(template.content);
  return template.content;
}

/**
 * Returns the main element of a page, or nothing if the broker does not respond. An ended session leads to the login.
 * @param {string} url
 * @returns {Promise<HTMLElement | undefined>}
 */
export async function fetchMain(url) {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(25_000) });
    if (response.redirected) location.reload();
    return find("#main", HTMLElement, parse(await response.text()));
  } catch {
    return undefined;
  }
}

/**
 * Makes `current` equal to `wanted` in place, so that the focus, scrolling and entered text stay.
 * @param {ChildNode} current
 * @param {ChildNode} wanted
 */
export function update(current, wanted) {
  if (current.isEqualNode(wanted)) return;
  if (!(current instanceof Element && wanted instanceof Element) || current.tagName !== wanted.tagName) {
    current.replaceWith(wanted);
    return;
  }
  for (const name of current.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (current.getAttribute(name) !== value) current.setAttribute(name, value);
  }
  const [old, fresh] = [[...current.childNodes], [...wanted.childNodes]];
  old.forEach((child, index) => (fresh[index] ? update(child, fresh[index]) : child.remove()));
  current.append(...fresh.slice(old.length));
}
