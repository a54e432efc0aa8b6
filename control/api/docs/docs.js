// Search, tabs and colours of the API reference. The style sheet chooses the page that is shown.
/// <reference lib="es2022" />

/** @type {(selector: string, within?: ParentNode) => HTMLElement[]} */
const all = (selector, within = document) => Array.from(within.querySelectorAll(selector));

/** @type {(selector: string, within?: ParentNode) => HTMLElement} */
const one = (selector, within) => all(selector, within)[0];

/** @type {(node: Node | null | undefined) => string} */
const textOf = (node) => node?.textContent ?? "";

/** @type {(tag: string, properties: object) => HTMLElement} */
const create = (tag, properties) => Object.assign(document.createElement(tag), properties);

const searchBox = /** @type {HTMLInputElement} */ (one("#search"));
const MAX_RESULTS = 30;

// Navigation

const target = () => document.getElementById(location.hash.slice(1));
const currentPage = () => target()?.closest("article") ?? one("#start");

/** @param {boolean} open */
function showMenu(open) {
  one("#menu").setAttribute("aria-expanded", String(open));
}

/** Makes the title and the sidebar name the page that is shown. */
function markPage() {
  const page = currentPage();
  document.title = `${textOf(one("h1", page))} · ECS API reference`;
  one("#contents [aria-current]")?.removeAttribute("aria-current");
  const link = one(`#contents [href="#${page.matches(".schema") ? "schemas" : page.id}"]`);
  link?.setAttribute("aria-current", "page");
  link?.closest("details")?.setAttribute("open", "");
  link?.scrollIntoView({ block: "nearest" });
}

/** @param {HTMLElement} place */
function moveFocus(place) {
  const focused = place.matches("article") ? one("h1", place) : place;
  focused.tabIndex = -1;
  focused.focus({ preventScroll: true });
}

/**
 * Unfolds what hides a page or a part of one, and lets the keyboard continue there.
 * @param {HTMLElement} place
 */
function reveal(place) {
  showMenu(false);
  for (const details of all("details", currentPage())) {
    if (details.contains(place)) details.setAttribute("open", "");
  }
  moveFocus(place);
  place.scrollIntoView();
}

function setUpNavigation() {
  markPage();
  window.addEventListener("hashchange", () => {
    showMenu(false);
    markPage();
    const place = target() ?? currentPage();
    if (!place.contains(document.activeElement)) moveFocus(place);
  });
  one("#skip").addEventListener("click", () => reveal(currentPage()));
  one("#menu").addEventListener("click", () => showMenu(one("#menu").matches("[aria-expanded=false]")));
  // The link to the current page changes no fragment.
  for (const link of all("#contents a")) link.addEventListener("click", () => showMenu(false));
}

// Search

/**
 * @typedef {object} Entry
 * @property {string} name
 * @property {string} where What the result says below its name.
 * @property {string} text
 * @property {string} anchor
 * @property {HTMLElement} place
 */

/**
 * Returns the name of a field with those of the objects around it, such as resources.memory.
 * @param {Element} row
 * @returns {string}
 */
function fieldName(row) {
  const outer = row.closest(".nested")?.previousElementSibling;
  return (outer ? `${fieldName(outer)}.` : "") + textOf(one("code", row));
}

/** @returns {Entry[]} Pages, then codes, then fields: the order among equally good results. */
function readEntries() {
  const pages = all("article").map((place) => ({
    name: textOf(one("h1", place)),
    where: place.dataset.call ?? (place.matches(".schema") ? "Schema" : "Guide"),
    text: textOf(place.matches(".prose") ? place : one(".intro, .lead", place)),
    anchor: place.id,
    place,
  }));
  const codes = all("dt").map((place) => ({
    name: place.id,
    where: place.closest(".errors") ? `Error ${textOf(one(".status", place))}` : "Outcome",
    text: textOf(place.nextElementSibling),
    anchor: place.id,
    place,
  }));
  const fields = pages.flatMap((page) =>
    all(":is(.input, .schema) .fields tr:not(.nested)", page.place).map((place) => ({
      name: fieldName(place),
      where: `Field of “${page.name}”`,
      text: textOf(place),
      anchor: page.anchor,
      place,
    })),
  );
  return [...pages, ...codes, ...fields];
}

/**
 * Returns the entries that contain all words of a query, the best first.
 * @param {Entry[]} entries
 * @param {string} query In lower case.
 */
function find(entries, query) {
  /** @type {(text: string) => boolean} */
  const matches = (text) => query.split(/\s+/).every((word) => text.toLowerCase().includes(word));
  /** @type {((entry: Entry) => boolean)[]} */
  const ranks = [
    (e) => e.where.toLowerCase() === query,
    (e) => "call" in e.place.dataset && matches(`${e.name} ${e.where}`),
    (e) => e.name.toLowerCase() === query || e.name.endsWith(`.${query}`),
    (e) => matches(e.name),
    (e) => matches(`${e.name} ${e.where} ${e.text}`),
  ];
  return Array.from(new Set(ranks.flatMap((rank) => entries.filter(rank))));
}

/** @param {Entry} entry */
function resultLink(entry) {
  const link = create("a", { href: `#${entry.anchor}`, textContent: entry.name });
  link.append(create("small", { textContent: entry.where }));
  link.addEventListener("click", (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return; // opens another tab
    event.preventDefault();
    location.hash = entry.anchor;
    clearSearch();
    reveal(entry.place);
  });
  return link;
}

/** @param {Entry[]} entries */
function showResults(entries) {
  const query = searchBox.value.trim().toLowerCase();
  const found = query ? find(entries, query) : [];
  const shown = found.slice(0, MAX_RESULTS);
  one("#contents").hidden = query !== "";
  one("#results").replaceChildren(...shown.map(resultLink));
  one("#found").textContent = query && (found.length ? `Showing ${shown.length} of ${found.length}` : "Nothing matches.");
}

function clearSearch() {
  searchBox.value = "";
  showResults([]);
}

/** @param {KeyboardEvent} event */
function onSearchKey(event) {
  const stops = [searchBox, ...all("#results a")];
  const at = stops.findIndex((stop) => stop === event.target);
  if (event.key === "/" && at !== 0 && !event.ctrlKey && !event.metaKey) {
    showMenu(true);
    searchBox.focus();
  } else if (event.key === "Escape" && at >= 0 && searchBox.value) {
    clearSearch();
    searchBox.focus();
  } else if (event.key === "Escape") {
    showMenu(false);
  } else if (event.key === "Enter" && at === 0) {
    stops[1]?.click();
  } else if (["ArrowDown", "ArrowUp"].includes(event.key) && at >= 0) {
    stops[at + (event.key === "ArrowDown" ? 1 : -1)]?.focus();
  } else {
    return;
  }
  event.preventDefault();
}

function setUpSearch() {
  const entries = readEntries();
  searchBox.addEventListener("input", () => showResults(entries));
  document.addEventListener("keydown", onSearchKey);
}

// Examples

/**
 * Shows all examples in one language.
 * @param {string} language
 */
function showLanguage(language) {
  for (const tab of all("[role=tab]")) {
    tab.setAttribute("aria-selected", String(textOf(tab) === language));
    tab.tabIndex = textOf(tab) === language ? 0 : -1;
  }
  for (const panel of all("[role=tabpanel]")) panel.hidden = panel.getAttribute("aria-label") !== language;
}

/** Returns nothing if the browser forbids storage. */
function storage() {
  try {
    return localStorage;
  } catch {
    return undefined;
  }
}

/** @param {HTMLElement} tab */
function choose(tab) {
  showLanguage(textOf(tab));
  tab.focus();
  storage()?.setItem("ecs-docs-language", textOf(tab));
}

/** @param {HTMLElement} request */
async function copy(request) {
  const program = one("[role=tabpanel]:not([hidden]) pre", request);
  const button = one(".copy", request);
  try {
    await navigator.clipboard.writeText(`${textOf(program)}\n`);
    button.textContent = "Copied";
  } catch {
    // A page that is served without HTTPS has no clipboard.
    one(".unfold", request).setAttribute("aria-pressed", "true");
    getSelection()?.selectAllChildren(program);
    button.textContent = "Selected";
  }
  button.addEventListener("blur", () => (button.textContent = "Copy"), { once: true });
}

/** @param {HTMLElement} request */
function setUpRequest(request) {
  const tabs = all("[role=tab]", request);
  tabs.forEach((tab, i) => {
    tab.addEventListener("click", () => choose(tab));
    tab.addEventListener("keydown", (event) => {
      const step = { ArrowRight: 1, ArrowLeft: tabs.length - 1 }[event.key];
      if (step) choose(tabs[(i + step) % tabs.length]);
    });
  });
  const unfold = one(".unfold", request);
  unfold.addEventListener("click", () => unfold.setAttribute("aria-pressed", String(unfold.matches("[aria-pressed=false]"))));
  one(".copy", request).addEventListener("click", () => copy(request));
}

// One set of rules is enough for the short examples in all languages. The names are classes.
const TOKENS = Object.entries({
  comment: /(?:#|\/\/) .*/,
  key: /"[\w-]+"(?=:)/,
  string: /"""|"(?:\\.|[^"\\\n])*"|'[^'"\n]*'/,
  keyword: /\b(?:curl|import|package|func|defer|if|for|range|in|with|as|return)(?=[ (])/,
  number: /\b(?:\d+(?:\.\d+)?|true|false|null|nil)\b/,
});
const TOKEN = new RegExp(TOKENS.map(([, pattern]) => `(${pattern.source})`).join("|"));

/** @param {HTMLElement} code */
function colour(code) {
  // Between two pieces of plain text, split returns one piece for each rule.
  const pieces = textOf(code).split(TOKEN).map((text, i) => {
    const rule = TOKENS[(i % (TOKENS.length + 1)) - 1];
    return text && rule ? create("span", { className: rule[0], textContent: text }) : text;
  });
  code.replaceChildren(...pieces.filter(Boolean));
}

setUpNavigation();
setUpSearch();
all(".request").forEach(setUpRequest);
all(".panel code").forEach(colour);
showLanguage(storage()?.getItem("ecs-docs-language") ?? "curl");
