// Elements, words and numbers. What the page shows comes as JSON and is put in as text: nothing of it is ever read as HTML.

const $ = (selector, from = document) => from.querySelector(selector);
const all = (selector, from = document) => [...from.querySelectorAll(selector)];

/** An element. Properties with a "-" are attributes; children are elements or texts, and null is left out. */
function make(tag, properties = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(properties))
    if (name.includes("-")) made.setAttribute(name, value);
    else made[name] = value;
  made.append(...children.filter((child) => child !== null && child !== undefined));
  return made;
}

/** Fills a place anew and leaves the focus where it was. */
function refill(place, children) {
  const focusable = () => all("button, select, input, a", place);
  const focused = focusable().indexOf(document.activeElement);
  place.replaceChildren(...children.filter(Boolean));
  if (focused >= 0) focusable()[focused]?.focus();
}

function options(select, pairs, chosen) {
  const key = JSON.stringify(pairs);
  if (select.pairs !== key) select.replaceChildren(...pairs.map(([value, words]) => make("option", { value }, words)));
  select.pairs = key; // one that is open stays so while a run goes on
  select.value = pairs.some(([value]) => value === chosen) ? chosen : pairs[0]?.[0] ?? "";
}

/** Bars of equal width, drawn into an SVG; `kind` names the class of each. */
function bars(svg, heights, kind = () => "") {
  const highest = Math.max(...heights, 1);
  svg.setAttribute("viewBox", `0 0 ${heights.length || 1} 100`);
  svg.replaceChildren(...heights.map((height, place) => {
    const bar = document.createElementNS("http://www.w3.org/2000/svg", "rect");
    const tall = height ? Math.max(2, (100 * height) / highest) : 0;
    for (const [name, value] of Object.entries({ x: place + 0.05, y: 100 - tall, width: 0.9, height: tall, class: kind(place) }))
      bar.setAttribute(name, value);
    return bar;
  }));
}

// ---- words and numbers

const count = (number) => number.toLocaleString("en");
const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
const short = (number) => (Number.isInteger(number) ? count(number) : String(+number.toPrecision(4)));
const percent = (part, whole) => (whole ? `${((100 * part) / whole).toFixed(1)}%` : "");
const plain = (word) => word.replaceAll("_", " ");
const seconds = (from, to) => (new Date(to ? `${to}Z` : Date.now()) - new Date(`${from}Z`)) / 1000;
const lasted = (s) => (s < 90 ? `${Math.round(s)} s` : s < 5400 ? `${Math.round(s / 60)} min` : `${(s / 3600).toFixed(1)} h`);

/** The last words of a prompt, where its question stands behind examples. */
function ending(prompt, most) {
  const line = prompt.replace(/\s+/g, " ").trim();
  return line.length <= most ? line : `… ${line.slice(-most).replace(/^\S* /, "")}`;
}

/** A text to read. `parts`: a text, or [marked, text] pairs. */
function text(parts, tag = "mark") {
  const inside = typeof parts === "string" ? [parts] : parts.map(([own, words]) => (own ? make(tag, {}, words) : words));
  return make("pre", { dir: "auto" }, ...(inside.join("") ? inside : [make("span", { className: "quiet" }, "(nothing)")]));
}

/** Says what is in doubt, and underlines that sentence in the text that holds it. */
function doubted(doubt, reference, response) {
  if (!doubt) return null;
  const holder = doubt.in_reference ? reference : response, start = doubt.sentence ? holder.textContent.indexOf(doubt.sentence) : -1;
  const walker = document.createTreeWalker(holder, NodeFilter.SHOW_TEXT), nodes = [];
  while (start >= 0 && walker.nextNode()) nodes.push(walker.currentNode);
  let offset = 0;
  for (const node of nodes) {
    const words = node.data, [from, to] = [start, start + doubt.sentence.length].map((edge) => Math.max(0, edge - offset));
    if (words.slice(from, to)) node.replaceWith(words.slice(0, from), make("span", { className: "doubted" }, words.slice(from, to)), words.slice(to));
    offset += words.length;
  }
  return make("p", { className: "doubt" }, make("b", {}, `In doubt: ${doubt.label}`), " ", make("bdi", {}, doubt.sentence));
}

const column = (title, body) => make("section", {}, make("h3", {}, title), body);
const dot = (action) => make("i", { className: `dot ${action}` });

const grid = ([heads, ...lines]) => make("div", { className: "table" }, make("table", {},
  make("thead", {}, make("tr", {}, ...heads.map((head) => make("th", {}, head)))),
  make("tbody", {}, ...lines.map(([head, ...cells]) => make("tr", {}, make("th", {}, head), ...cells.map((cell) => make("td", {}, cell)))))));
