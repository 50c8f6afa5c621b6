"use strict";
// The page of `refinery view`. What it shows comes as JSON and is put in as text: nothing of it is ever read as HTML.

const PAGE = 50; // rows that the server sends at a time
const EVERY = 2000; // milliseconds between two looks at what a run has written

// ---- elements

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

/** A score as one word or a few. */
function said(value) {
  if (typeof value === "number") return short(value);
  if (Array.isArray(value)) return value.map(said).join(", ");
  if (value && typeof value === "object")
    return Object.entries(value).map(([name, inner]) => [name, said(inner)]).filter(([, words]) => words).map((pair) => pair.join(" ")).join(", ");
  return value === null ? "none" : String(value);
}

// ---- where the reader is: in the address, so that a reload and the back button know it

const FRESH = { action: "", reason: "", search: "", bounds: "", order: "", down: "", first: "", id: "", benchmark: "", change: "", measure: "", bar: "", kind: "" };
let at = {};
let later = 0;

const read = () => { at = { view: "rows", run: "0", ...Object.fromEntries(new URLSearchParams(location.hash.slice(1))) }; };
const address = () => `#${new URLSearchParams(Object.entries(at).filter(([, value]) => value !== "" && value !== undefined))}`;

/** Note a change of place. A browser takes only so many addresses a second, so small moves are written down later. */
function note(changes, small = false) {
  Object.assign(at, changes);
  clearTimeout(later);
  if (small) later = setTimeout(() => history.replaceState(null, "", address()), 300);
  else history.pushState(null, "", address());
}

function go(changes, small = false) {
  note(changes, small);
  show();
}

// ---- questions to the server

const asking = {};

/** The answer, null where nothing changed. A newer question of the same kind, or `name`, takes the place of an older one. */
async function ask(what, asked = {}, name = what) {
  asking[name]?.abort();
  const { signal } = (asking[name] = new AbortController());
  for (;;) {
    const reply = await fetch(`${what}?${new URLSearchParams(Object.entries({ point: at.point, ...asked }).filter(([, value]) => value))}`, { signal });
    if (reply.ok) {
      const found = reply.status === 204 ? null : await reply.json();
      if (signal.aborted) throw new DOMException("", "AbortError");
      return found;
    }
    if (reply.status !== 503) throw new Error(await reply.text());
    trouble("The run is writing to the store. This page continues when it is done.");
  }
}

function trouble(words = "") {
  $("#trouble").textContent = words;
  $("#trouble").hidden = !words;
}

/** Runs what fills the page. An answer that nobody waits for any more is no trouble. */
async function trying(work) {
  try {
    await work();
    trouble();
  } catch (error) {
    if (error.name !== "AbortError") trouble(error instanceof TypeError ? "No answer: is `refinery view` still running?" : error.message);
  }
}

// ---- a list that is walked through by keyboard; beyond its ends the page is turned

function listing(main, noun, line, choose) {
  const list = $(".found", main), number = $(".count", main), detail = $(".detail", main);
  const [back, on] = ["back", "on"].map((name) => $(`[name=${name}]`, main));
  let found = { total: 0, first: 0, rows: [] }, place = 0, entering = "", drawn = "";

  const mark = (focus) => all("button", list).forEach((button, n) => {
    button.tabIndex = n === place ? 0 : -1;
    button.toggleAttribute("aria-current", n === place);
    if (n === place && focus) { button.focus({ preventScroll: true }); button.scrollIntoView({ block: "nearest" }); }
  });
  const open = (row) => {
    const key = JSON.stringify([at.run, at.point, at.step, at.a, at.b, at.against, at.old, at.new, compared, run().costs, row]);
    if (key !== drawn) choose(row); // else it stands there, with what was unfolded in it
    drawn = key;
  };
  const pick = (to) => {
    place = to;
    mark(true);
    note({ id: found.rows[place].id }, true);
    open(found.rows[place]);
  };
  const turn = (by, enter) => {
    const first = found.first + by * PAGE;
    if (first < 0 || first >= found.total) return;
    entering = enter;
    go({ first: first || "", id: "" }, true);
  };
  const reading = (yes) => {
    main.classList.toggle("reading", yes);
    if (yes) detail.focus(); else mark(true);
  };
  list.addEventListener("keydown", (event) => {
    const to = { ArrowDown: place + 1, j: place + 1, ArrowUp: place - 1, k: place - 1, Home: 0, End: found.rows.length - 1 }[event.key];
    const page = { PageDown: 1, PageUp: -1 }[event.key];
    if ((to === undefined && !page) || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    if (page) turn(page, "top");
    else if (to < 0) turn(-1, "end");
    else if (to >= found.rows.length) turn(1, "top");
    else pick(to);
  });
  list.addEventListener("click", (event) => {
    const button = event.target.closest("button");
    if (!button) return;
    pick(all("button", list).indexOf(button));
    if (!event.detail || matchMedia("(max-width: 44rem)").matches) reading(true); // by Enter, or there is room for one alone
  });
  back.addEventListener("click", () => turn(-1, ""));
  on.addEventListener("click", () => turn(1, ""));

  return {
    fill(answer) {
      found = answer;
      if (found.total && !found.rows.length) return void go({ first: "" }, true); // there are fewer than there were
      const focused = list.contains(document.activeElement);
      const known = found.rows.findIndex((row) => row.id === at.id);
      place = known >= 0 ? known : entering === "end" ? found.rows.length - 1 : 0;
      refill(list, found.rows.map((row) => make("li", {}, make("button", { type: "button" }, ...line(row)))));
      mark(focused || Boolean(entering));
      entering = "";
      number.textContent = found.total ? `${count(found.first + 1)}–${count(found.first + found.rows.length)} of ${counted(found.total, noun)}` : `no ${noun} fits`;
      back.disabled = found.first === 0;
      on.disabled = found.first + found.rows.length >= found.total;
      if (found.rows.length) open(found.rows[place]);
      else refill(detail, [drawn = ""]);
    },
    close: () => reading(false),
  };
}

const closing = (list) => make("button", { type: "button", className: "close", onclick: () => list.close() }, "← back to the list");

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

// ---- the steps of a run

let runs = [];
let compared = ""; // the two versions that the view Changes shows

/** The chosen run, with the steps of the chosen point of its matrix. */
function run() {
  const chosen = runs[at.run] ?? runs[0], point = chosen.points.find((each) => String(each.number) === at.point) ?? chosen.points[0];
  return { ...chosen, steps: point.steps, point };
}
const handed = (step) => step.rows - step.actions.dropped;
const chosenStep = () => run().steps.find((step) => step.name === at.step) ?? run().steps.at(-1);

/** Steps as buttons, with what became of their rows; of the chosen one also the reasons, which filter. */
function steps(place, reasons) {
  const chosen = chosenStep();
  refill(place, run().steps.map((step) => {
    const parts = Object.entries(step.actions).filter(([, rows]) => rows);
    const bar = make("span", { className: "bar" }, ...parts.map(([action, rows]) => {
      const part = make("i", { className: action, title: `${plain(action)}: ${count(rows)}` });
      part.style.flexGrow = rows;
      return part;
    }));
    const button = make("button", { type: "button", onclick: () => go({ ...FRESH, step: step.name }) }, make("b", {}, step.name), make("span", { className: "number" }, count(step.rows)), bar);
    button.toggleAttribute("aria-current", step === chosen);
    const list = step === chosen && reasons && make("ul", {}, ...step.reasons.map((part) => {
      const on = at.action === part.action && at.reason === part.reason;
      const pick = () => go({ action: on ? "" : part.action, reason: on ? "" : part.reason, first: "", id: "" });
      const words = part.reason === "ok" ? plain(part.action) : plain(part.reason);
      return make("li", {}, make("button", { type: "button", onclick: pick, "aria-pressed": on, title: plain(part.action) }, dot(part.action), words, make("span", { className: "number" }, count(part.rows))));
    }));
    const authors = list && step.authors && make("p", { className: "quiet" }, step.authors);
    return make("li", {}, button, list || null, authors || null);
  }));
  if (place.dataset.step !== chosen.name) $("[aria-current]", place).scrollIntoView({ block: "nearest", inline: "nearest" });
  place.dataset.step = chosen.name;
}

// ---- rows

const rowList = listing($("#rows"), "row", (row) => [
  dot(row.action),
  make("bdi", { className: "first" }, row.question || row.id),
  make("span", { className: "number" }, row.value === null ? (row.reason === "ok" ? "" : plain(row.reason)) : short(row.value)),
  make("bdi", { className: "second" }, row.text || "(nothing)"),
], (row) => trying(async () => showRow(await ask("row", { run: at.run, step: chosenStep().name, id: row.id }))));

async function showRows() {
  const main = $("#rows"), step = chosenStep();
  steps($(".steps", main), true);
  const { run, action, reason, search, bounds, order, down, first } = at;
  rowList.fill(await ask("rows", { run, step: step.name, action, reason, search, bounds, order, down, first }));
  await showFilters(step);
}

function showRow(row) {
  const cost = (one) => make("li", {},
    make("b", {}, `${one.cost > 0 ? "+" : ""}${short(one.cost)}`), one.error === null ? "" : ` ± ${short(one.error)}`,
    `: pushes ${one.cost > 0 ? "towards" : "away from"} what ${one.method} seed ${one.seed} lost${one.learnt ? "" : ", which did not learn it"}; place ${count(one.place)} of ${counted(one.among, "row")}, most harmful first`,
    ...one.near.map((near) => make("details", {},
      make("summary", {}, `${near.likeness > 0 ? "like" : "unlike"} the lost ${near.benchmark}, ${short(near.likeness)}: ${ending(near.prompt, 90)}`),
      text(near.prompt), make("div", { className: "pair" }, column("Expected", text(near.target)), column("Answered since", text(near.response))))));
  const here = row.ways.findLast((way) => way.id === row.id && way.step === row.at);
  const scores = Object.entries(here.scores).filter(([, value]) => said(value) !== "");
  const way = row.ways.map((one, place) => {
    const other = one.id !== row.ways[place - 1]?.id && one.id !== row.id;
    const changed = one.response !== null && one.response !== one.before;
    const given = one.is_rejected ? one.before : null;
    const button = make("button", { type: "button", onclick: () => go({ step: one.step, action: "", reason: "", bounds: "", order: "", down: "" }) }, dot(one.action), make("b", {}, one.step), ` ${plain(one.action)}${one.reason === "ok" ? "" : `: ${plain(one.reason)}`}`);
    button.toggleAttribute("aria-current", one === here);
    return make("li", {},
      other ? make("p", { className: "quiet" }, "Made from ", link(one.id)) : null,
      button,
      make("span", { className: "quiet" }, said(one.scores).slice(0, 160)),
      one.detail ? make("p", { className: "quiet" }, one.detail) : null,
      given !== null ? make("details", {}, make("summary", {}, "the rejected text"), text(given)) : null,
      changed ? make("details", {}, make("summary", {}, one.response.slice(0, 90) || "(nothing)"), text(one.response)) : null);
  });
  const reference = text(row.beside.raw, "del"), response = text(row.beside.refined, "ins");
  refill($("#rows .detail"), [
    closing(rowList),
    make("h2", {}, dot(here.action), `${here.step}: ${plain(here.action)}`, here.reason === "ok" ? "" : `, ${plain(here.reason)}`, make("code", {}, row.id)),
    here.transient ? make("p", { className: "note" }, "A transient failure: the next run retries it.") : null,
    text(here.question ?? "(the question went with the row)"),
    doubted(row.doubt, reference, response),
    make("div", { className: "pair" },
      row.origin?.support && here.reference === (here.response ?? here.before) ? null : column("Reference", reference),
      row.origin?.support ? column("In the document", text(row.origin.support)) : null,
      column(row.given_up ? "The rejected text" : `Response after ${here.step}`, response)),
    row.origin ? make("p", { className: "quiet" }, make("bdi", {}, row.origin.file), ", ", make("bdi", {}, row.origin.heading)) : null,
    here.candidates.length > 1 ? make("details", {}, make("summary", {}, counted(here.candidates.length, "candidate")), ...here.candidates.map((each) => text(each))) : null,
    scores.length ? make("dl", {}, ...scores.flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, said(value))])) : null,
    row.costs.length ? make("h3", {}, "Its influence on forgetting") : null,
    row.costs.length ? make("ul", { className: "costs" }, ...row.costs.map(cost)) : null,
    make("h3", {}, "Its path through the graph"),
    make("ol", { className: "way" }, ...way),
    row.made.length ? make("p", { className: "quiet" }, `${counted(row.made_in_all, "row")} made from it: `, ...row.made.flatMap((id) => [link(id), " "])) : null,
  ]);
}

const link = (id) => make("button", { type: "button", className: "link", onclick: () => trying(async () => showRow(await ask("row", { run: at.run, id }))) }, id.slice(0, 12));

// ---- filters by scores

const kept = new Map();

/** The answer to a question about a step, asked once for as many rows as it has. */
async function once(what, step, more = {}) {
  const key = JSON.stringify([what, at.run, at.point, step.fingerprint, step.rows, run().costs, more]);
  if (!kept.has(key)) kept.set(key, await ask(what, { run: at.run, step: step.name, ...more }, key));
  return kept.get(key);
}

async function showFilters(step) {
  const main = $("#rows"), known = await once("scores", step), numbers = known.filter((score) => score.kind === "number");
  options($("[name=filter]", main), [["", known.length ? "Filter by a score" : "No scores"], ...known.map((score) => [score.path, score.name])], "");
  const ordered = [["", "In order"], ...numbers.flatMap((score) => [[score.path, `lowest ${score.name}`], [`down ${score.path}`, `highest ${score.name}`]])];
  options($("[name=order]", main), ordered, (at.down ? "down " : "") + (at.order ?? ""));
  const bounds = JSON.parse(at.bounds || "[]");
  const filters = await Promise.all(bounds.map(async (bound, place) => {
    const score = known.find((each) => each.path === bound.path);
    if (!score) return null;
    const change = (changed) => {
      const left = bounds.flatMap((each, n) => (n !== place ? [each] : changed ? [{ ...each, ...changed }] : []));
      go({ bounds: left.length ? JSON.stringify(left) : "", first: "", id: "" });
    };
    const spread = await once("distribution", step, { path: score.path, kind: score.kind });
    return make("fieldset", {}, make("legend", {}, score.name), ...(score.kind === "text" ? choice(bound, spread, change) : range(bound, spread, change)),
      make("button", { type: "button", onclick: () => change(null), "aria-label": `Remove the filter by ${score.name}` }, "×"));
  }));
  refill($(".filters", main), filters);
}

function range(bound, { low, high, bins }, change) {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg"), width = (high - low) / bins.length;
  svg.setAttribute("preserveAspectRatio", "none");
  const inside = (place) => low + width * (place + 1) >= (bound.low ?? low) && low + width * place <= (bound.high ?? high);
  bars(svg, bins, (place) => (inside(place) ? "in" : "out"));
  const end = (name, limit) => make("input", {
    type: "number", step: "any", value: bound[name] ?? "", placeholder: low === null ? "" : short(limit), "aria-label": name === "low" ? "At least" : "At most",
    onchange: (event) => change({ [name]: event.target.value === "" ? null : +event.target.value }),
  });
  return [end("low", low), svg, end("high", high)];
}

function choice(bound, { values }, change) {
  const select = make("select", { "aria-label": "Which", onchange: () => change({ text: select.value }) }, ...values.map(([value, rows]) => make("option", { value }, `${value.slice(0, 40)} (${count(rows)})`)));
  select.value = bound.text ?? values[0]?.[0];
  return [select];
}

$("#rows [name=filter]").addEventListener("change", (event) => trying(async () => {
  const path = event.target.value, step = chosenStep(), score = (await once("scores", step)).find((each) => each.path === path);
  const first = score.kind === "text" ? { text: (await once("distribution", step, { path, kind: "text" })).values[0]?.[0] ?? "" } : {};
  const others = JSON.parse(at.bounds || "[]").filter((bound) => bound.path !== path);
  note({ bounds: JSON.stringify([...others, { path, ...first }]), first: "", id: "" });
  await showRows();
  $("#rows .filters fieldset:last-child input, #rows .filters fieldset:last-child select")?.focus();
}));
$("#rows [name=order]").addEventListener("change", ({ target: { value } }) =>
  go({ order: value.replace(/^down /, ""), down: value.startsWith("down ") ? "1" : "", first: "", id: "" }));
for (const input of all("[type=search]")) {
  let typed = 0;
  input.addEventListener("input", () => {
    clearTimeout(typed);
    typed = setTimeout(() => go({ search: input.value, first: "", id: "" }, true), 150);
  });
}

// ---- thresholds

let curve = null; // how many rows each place of the slider lets through
let settled = 0;

async function showThresholds() {
  const main = $("#thresholds"), [slider, detail] = [$("[name=at]", main), $(".detail", main)];
  const known = await once("thresholds", { name: "", rows: run().steps.map((step) => step.rows).join() });
  const chosen = known.find((one) => one.step === at.step && one.param === at.param) ?? known.find((one) => one.step === at.step) ?? known[0];
  refill($(".steps", main), known.map((one) => {
    const button = make("button", { type: "button", onclick: () => go({ step: one.step, param: one.param, value: "" }) }, make("b", {}, one.step), make("span", { className: "number" }, short(one.at)), make("span", { className: "quiet" }, one.param));
    button.toggleAttribute("aria-current", one === chosen);
    return make("li", {}, button);
  }));
  detail.hidden = !chosen;
  if (!chosen) return refill($(".steps", main), [make("li", { className: "note" }, "No step of this run decided by a threshold that can be varied.")]);
  curve = { ...(await once("threshold", run().steps.find((step) => step.name === chosen.step), { param: chosen.param })), ...chosen };
  slider.max = curve.stops.length - 1;
  const wanted = at.value ? +at.value : curve.at;
  slider.value = Math.max(0, curve.stops.findIndex(([value]) => value === wanted));
  $("h2", main).textContent = `${chosen.step}: ${chosen.param}`;
  moved();
}

/** What the page knows at once of the slider's place; the rows beside it are asked for when it rests. */
function moved() {
  const main = $("#thresholds"), place = +$("[name=at]", main).value, upper = curve.param.startsWith("max");
  detailOf(!curve.stops.length);
  if (!curve.stops.length) return;
  const [value, passed] = curve.stops[place], now = curve.stops.find(([each]) => each === curve.at)[1];
  const change = passed - now, words = change ? `, ${count(Math.abs(change))} ${change < 0 ? "fewer" : "more"} than at ${short(curve.at)}` : ", as it is set";
  refill($(".verdict", main), [make("b", {}, short(value)), ` lets ${count(passed)} of ${counted(curve.rows, "row")} through (${percent(passed, curve.rows)})${words}`]);
  $("[name=at]", main).setAttribute("aria-valuetext", short(value));
  const heights = curve.stops.slice(1).map(([, rows], n) => Math.abs(rows - curve.stops[n][1]));
  bars($(".bars", main), heights, (n) => ((upper ? n < place : n >= place) ? "in" : "out"));
  const ends = all(".ends span", main);
  ends[0].textContent = short(curve.stops[0][0]);
  ends[1].textContent = `${curve.score} ${short(curve.stops.at(-1)[0])}`;
  note({ value: value === curve.at ? "" : String(value) }, true);
  clearTimeout(settled);
  settled = setTimeout(() => trying(() => beside(value)), 120);
}

function detailOf(empty) {
  const main = $("#thresholds");
  for (const part of all(".bars, [name=at], .ends, .line, .pair", main)) part.toggleAttribute("hidden", empty);
  if (empty) $(".verdict", main).textContent = "No row depends on it.";
}

async function beside(value) {
  const main = $("#thresholds"), [refused, passed] = all(".pair ol", main);
  const found = await ask("beside", { run: at.run, step: curve.step, param: curve.param, at: String(value) });
  const row = (one) => make("li", {},
    make("button", { type: "button", onclick: () => go({ ...FRESH, view: "rows", step: curve.step, search: one.id, id: one.id }) }, make("span", { className: "number" }, short(one.score)), make("bdi", {}, one.question)),
    make("dl", {}, make("dt", {}, "reference"), make("dd", { dir: "auto" }, one.reference), make("dt", {}, "answer"), make("dd", { dir: "auto" }, one.candidate)));
  refill(refused, found.refused.map(row));
  refill(passed, found.passed.map(row));
  const { line } = found;
  $(".line pre", main).textContent = line.text;
  $(".line button", main).textContent = "Copy";
  const where = line.file ? `${line.file}, line ${line.line}` : "in the spec";
  $(".note", main).textContent = `${where}${line.instead ? `; ${line.instead} has to go for it` : ""}. \`refinery plan\` then shows what runs again.`;
}

$("#thresholds [name=at]").addEventListener("input", moved);
$("#thresholds .line button").addEventListener("click", async ({ target }) => {
  const block = $("#thresholds .line pre");
  try { await navigator.clipboard.writeText(block.textContent); target.textContent = "Copied"; }
  catch { getSelection().selectAllChildren(block); } // a frame may not reach the clipboard: it is selected instead
});

// ---- items

const itemList = listing($("#items"), "item", (item) => [
  make("i", { className: `dot ${item.change}` }),
  make("bdi", { className: "first" }, ending(item.prompt, 140)),
  make("span", { className: "number" }, item.change),
  make("bdi", { className: "second" }, `${item.benchmark}: ${item.answers[1].slice(0, 140) || "(nothing)"}`),
], (item) => {
  refill($("#items .detail"), itemParts(item));
  if (item.change === "lost") trying(() => showBehind(item));
});

const itemParts = (item) => [
  closing(itemList),
  make("h2", {}, make("i", { className: `dot ${item.change}` }), `${item.benchmark}: ${item.change}`, make("code", {}, item.item)),
  make("div", { className: "pair" }, column("Prompt", text(item.prompt)), column("Expected", text(item.target))),
  make("div", { className: "pair" }, ...["a", "b"].map((side, n) => column(`${$(`#items [name=${side}]`).selectedOptions[0].text}: score ${short(item.values[n])}`, text(item.answers[n])))),
];

/** The training rows that push most towards the answer that an item has lost its own to. */
async function showBehind(item) {
  const b = $("#items [name=b]").value, found = await ask("behind", { b, benchmark: item.benchmark, item: item.item });
  if (!found.length) return;
  const row = (one) => make("li", {},
    make("button", { type: "button", onclick: () => go({ ...FRESH, view: "rows", run: b.split(" ")[0], step: one.step, search: one.id, id: one.id }) }, make("span", { className: "number" }, short(one.likeness)), make("bdi", {}, one.question)),
    make("p", { className: "quiet", dir: "auto" }, one.text));
  $("#items .detail").append(make("h3", {}, "Training rows that it resembles"), make("ol", { className: "behind" }, ...found.map(row)));
}

async function showItems() {
  const main = $("#items"), known = runs.flatMap((each, number) => each.evaluated.map((one) => {
    const name = one.role === "base" ? one.name : `${one.name}, seed ${one.seed}`;
    return [`${number} ${one.fingerprint}`, runs.length > 1 ? `${name} (${each.name})` : name];
  }));
  const [body, note] = [$("tbody", main), $(".note", main)];
  if (known.length < 2) {
    note.textContent = "Two evaluated checkpoints are needed for this: `refinery run` makes them.";
    refill(body, []);
    return itemList.fill({ total: 0, first: 0, rows: [] });
  }
  const own = known.findIndex(([key]) => key.startsWith(`${at.run} `));
  options($("[name=a]", main), known, at.a ?? known[Math.max(0, own)][0]);
  options($("[name=b]", main), known, at.b ?? (known[own + 1] ?? known[0])[0]);
  $("[name=change]", main).value = at.change ?? "";
  const [a, b] = ["a", "b"].map((side) => $(`[name=${side}]`, main).value);
  const { benchmarks, refused } = await ask("changes", { a, b });
  refill(body, benchmarks.map((one) => {
    const chosen = one.name === at.benchmark, cell = (words) => make("td", {}, words);
    const share = (value) => (!one.cosine && one.first <= 1 && one.second <= 1 ? (100 * value).toFixed(1) : short(value));
    const button = make("button", { type: "button", "aria-pressed": chosen, onclick: () => go({ benchmark: chosen ? "" : one.name, first: "", id: "" }) }, one.name);
    return make("tr", { title: one.notes.join("; ") }, make("th", {}, button), cell(share(one.first)), cell(share(one.second)), cell(count(one.lost)), cell(count(one.gained)));
  }));
  note.textContent = Object.entries(refused).map(([name, why]) => `${name}: ${why}`).join("\n");
  const found = await ask("items", { a, b, benchmark: at.benchmark, change: at.change, search: at.search, first: at.first });
  itemList.fill({ ...found, rows: found.rows.map((row) => ({ ...row, id: `${row.benchmark} ${row.item}` })) });
}

for (const name of ["a", "b", "change"])
  $(`#items [name=${name}]`).addEventListener("change", (event) => go({ [name]: event.target.value, first: "", id: "" }));

// ---- the map

let points = [], skills = [], seen = -1, view = null;

async function showMap() {
  const main = $("#map"), step = chosenStep();
  steps($(".steps", main), false);
  for (const name of ["colour", "side"]) $(`[name=${name}]`, main).value = at[name] ?? "";
  const found = await once("space", step);
  if (points !== found.points) seen = -1;
  points = found.points;
  skills = [...new Set(points.map((point) => point.lost).filter(Boolean))].sort();
  const without = found.rows - points.length;
  $(".note", main).textContent = points.length
    ? `${counted(points.length, "row")} of ${count(found.rows)}${without ? "; the others have no vector, or are beyond the limit" : ""}. The two axes show ${(100 * found.shown).toFixed(0)}% of how the answers differ.${costly(found.trained)}`
    : "No answer of this step has a vector yet. A semantic_filter leaves them, and so does `refinery diagnose`.";
  draw();
}

/** What the colours of cost speak of, where they are chosen. */
function costly(trained) {
  if (!["cost", "lost"].includes(at.colour)) return "";
  return trained ? ` Influence scores are those of ${trained}.` : " No influence score is known yet: `refinery attribute` finds them.";
}

const OUTCOMES = ["kept", "changed", "created", "fell_back", "dropped"];

/** Colour and words of a point. */
function meaning(point) {
  const style = getComputedStyle(document.documentElement), named = (name) => style.getPropertyValue(name).trim();
  if (at.colour === "cluster") return [named(`--series-${(point.cluster ?? 7) % 8}`), point.cluster === undefined ? "needs faiss" : `cluster ${point.cluster + 1}`];
  if (at.colour === "lost") return point.lost ? [named(`--series-${skills.indexOf(point.lost) % 8}`), plain(point.lost)] : [named("--rule"), "unknown"];
  if (at.colour === "cost") {
    if (point.place === undefined) return [named("--rule"), "unknown"];
    const part = [0.1, 0.5, 1].findIndex((limit) => point.place <= limit);
    return [named(["--kind-dropped", "--kind-fell-back", "--kind-kept"][part]), ["among the most harmful 10%", "among the most harmful 50%", "the others"][part]];
  }
  if (at.colour !== "cosine") return [named(`--kind-${point.action.replace("_", "-")}`), plain(point.action)];
  if (point.cosine === undefined) return [named("--rule"), "no reference vector"];
  const part = [0.5, 0.7, 0.8, 0.9, 0.97].filter((limit) => point.cosine >= limit).length;
  const words = ["below 0.5", "0.5 to 0.7", "0.7 to 0.8", "0.8 to 0.9", "0.9 to 0.97", "0.97 and above"][part];
  return [named(["--kind-dropped", "--kind-fell-back", "--series-4", "--kind-kept", "--kind-changed", "--kind-created"][part]), words];
}

function draw() {
  const canvas = $("#map canvas"), box = canvas.getBoundingClientRect(), dense = devicePixelRatio || 1;
  if (!box.width) return;
  [canvas.width, canvas.height] = [box.width * dense, box.height * dense];
  const pen = canvas.getContext("2d"), ends = points.flatMap((point) => [point.refined, point.raw]).filter(Boolean);
  const side = (axis) => ends.map((place) => place[axis]).reduce(([low, high], value) => [Math.min(low, value), Math.max(high, value)], [Infinity, -Infinity]);
  const [[left, right], [low, high]] = [side(0), side(1)], edge = 14;
  const scale = Math.min((box.width - 2 * edge) / (right - left || 1), (box.height - 2 * edge) / (high - low || 1));
  view = ([x, y]) => [box.width / 2 + (x - (left + right) / 2) * scale, box.height / 2 - (y - (low + high) / 2) * scale];
  pen.scale(dense, dense);
  const legend = new Map(), size = points.length > 1500 ? 2 : 3.2;
  points.forEach((point, place) => {
    const [colour, words] = meaning(point), [both, raw] = [at.side === "both", at.side === "raw"];
    const shown = raw ? point.raw : point.refined;
    legend.set(words, [colour, (legend.get(words)?.[1] ?? 0) + 1]);
    if (!shown) return;
    pen.strokeStyle = pen.fillStyle = colour;
    pen.globalAlpha = 0.8;
    pen.globalCompositeOperation = words === "unknown" ? "destination-over" : "source-over"; // grey hides no colour
    pen.beginPath();
    pen.arc(...view(shown), place === seen ? size + 3 : size, 0, 7);
    pen.fill();
    if (point.raw && (both || place === seen)) {
      pen.globalAlpha = place === seen ? 1 : 0.25;
      pen.beginPath();
      pen.moveTo(...view(point.raw));
      pen.lineTo(...view(point.refined));
      pen.stroke();
    }
  });
  const order = at.colour ? [...legend].sort() : OUTCOMES.map(plain).filter((words) => legend.has(words)).map((words) => [words, legend.get(words)]);
  refill($("#map .legend"), order.map(([words, [colour, rows]]) => {
    const mark = make("i", { className: "dot" });
    mark.style.background = colour;
    return make("span", {}, mark, `${words}: ${count(rows)}`);
  }));
  const here = points[seen];
  refill($("#map .here"), here ? [make("b", {}, here.question || here.id), ` ${plain(here.action)}${here.reason === "ok" ? "" : `: ${plain(here.reason)}`}${here.cosine === undefined ? "" : `, cosine ${short(here.cosine)}`}`] : []);
}

const placed = (point) => view(at.side === "raw" && point.raw ? point.raw : point.refined);
const openPoint = () => points[seen] && go({ ...FRESH, view: "rows", step: chosenStep().name, search: points[seen].id, id: points[seen].id });

/** The nearest point to a place, among those that `fits` lets through. */
function nearest([x, y], fits = () => true) {
  let [best, least] = [-1, Infinity];
  points.forEach((point, place) => {
    const [dx, dy] = placed(point).map((value, axis) => value - [x, y][axis]);
    if (fits(dx, dy) && dx * dx + dy * dy < least) [best, least] = [place, dx * dx + dy * dy];
  });
  return [best, Math.sqrt(least)];
}

$("#map canvas").addEventListener("pointermove", (event) => {
  if (!points.length || !view) return;
  const [place, distance] = nearest([event.offsetX, event.offsetY]);
  const now = distance < 24 ? place : -1;
  if (now !== seen) { seen = now; draw(); }
});
$("#map canvas").addEventListener("click", openPoint);
$("#map canvas").addEventListener("keydown", (event) => {
  const ways = { ArrowRight: (dx, dy) => dx > Math.abs(dy), ArrowLeft: (dx, dy) => -dx > Math.abs(dy), ArrowDown: (dx, dy) => dy > Math.abs(dx), ArrowUp: (dx, dy) => -dy > Math.abs(dx) };
  if (event.key === "Enter") return void openPoint();
  if (!ways[event.key] || !points.length) return;
  event.preventDefault();
  const [next] = seen < 0 ? [0] : nearest(placed(points[seen]), ways[event.key]);
  if (next >= 0) { seen = next; draw(); }
});
for (const name of ["colour", "side"]) $(`#map [name=${name}]`).addEventListener("change", (event) => go({ [name]: event.target.value }));
const fit = () => at.view === "map" && draw(); // a legend that grows takes room, too
new ResizeObserver(() => requestAnimationFrame(fit)).observe($("#map canvas"));

// ---- runs side by side

const grid = ([heads, ...lines]) => make("div", { className: "table" }, make("table", {},
  make("thead", {}, make("tr", {}, ...heads.map((head) => make("th", {}, head)))),
  make("tbody", {}, ...lines.map(([head, ...cells]) => make("tr", {}, make("th", {}, head), ...cells.map((cell) => make("td", {}, cell)))))));

async function showRuns() {
  const names = runs.map((each) => each.name);
  const table = (title, heads, lines) => [make("h2", {}, title), grid([heads, ...lines])];
  const points = runs.flatMap((each) => each.points.map((point) => ({ ...point, name: each.points.length > 1 ? `${each.name}, point ${point.number}` : each.name })));
  const fact = (each) => each.run ?? {};
  const facts = [
    ["state", ...runs.map((each) => (each.running ? "running" : fact(each).status ?? "not yet run"))],
    ["started (UTC)", ...runs.map((each) => (fact(each).started_at ?? "").replace("T", " ").slice(0, 16))],
    ["took", ...runs.map((each) => (each.run ? lasted(seconds(fact(each).started_at, fact(each).finished_at)) : ""))],
    ["store", ...runs.map((each) => `${(each.bytes / 1e6).toFixed(1)} MB`)],
  ];
  const union = (lists) => [...new Set(lists.flat())];
  const rows = union(points.map((each) => each.steps.map((step) => step.name))).map((name) => [name, ...points.map((each) => {
    const step = each.steps.find((one) => one.name === name);
    if (!step) return "";
    const { changed, fell_back: fell, dropped } = step.actions;
    const parts = [[changed, "changed"], [fell, "fell back"], [dropped, "dropped"]].filter(([many]) => many).map(([many, word]) => `${count(many)} ${word}`);
    return [count(handed(step)), parts.join(", ")].filter(Boolean).join(" · ");
  })]);
  const models = runs.flatMap((each, number) => union([each.scores.map((score) => score.name)]).sort((one, other) => (other === "base") - (one === "base")).map((name) => ({ name, number })));
  const measured = union(runs.map((each) => each.scores.map((score) => `${score.benchmark}\n${score.metric}`)));
  const scores = measured.map((key) => [key.replace("\n", " "), ...models.map(({ name, number }) => {
    const own = runs[number].scores.filter((score) => score.name === name && `${score.benchmark}\n${score.metric}` === key);
    return own.length ? (own.reduce((sum, score) => sum + score.value, 0) / own.length).toFixed(3) : "";
  })]);
  refill($("#runs .all"), [
    ...table("Runs", ["", ...names], facts),
    ...table("Rows handed on", ["step", ...points.map((each) => each.name)], rows),
    ...(scores.length ? table("Scores, means over seeds", ["benchmark", ...models.map(({ name, number }) => (runs.length > 1 ? `${names[number]}: ${name}` : name))], scores) : []),
  ]);
  $("#runs .points").hidden = run().points.length < 2;
  if (run().points.length > 1) await measuring("points", { run: at.run }, (found, notes) => refill($("#runs .points"), [
    make("h2", {}, `${found.step} at each point of the matrix`), grid(found.table), make("p", { className: "note" }, notes)]));
}

// ---- diagnostics of two steps

let encoded = "";

/** Fills a view at once without cosines, and again when the texts are encoded. `more` does not change what is measured. */
async function measuring(what, asked, fill, more = {}) {
  const key = JSON.stringify([what, asked, at.point, run().steps.map((step) => step.fingerprint)]);
  if (key !== encoded) {
    const quick = await ask(what, { ...asked, ...more });
    fill(quick, [...quick.notes, "Encoding the texts for their cosines…"].join("\n"));
  }
  const found = await ask(what, { ...asked, ...more, embed: "1" });
  encoded = key;
  fill(found, found.notes.join("\n"));
}

const measuredStep = () => run().steps.find((step) => step.name === at.step) ?? run().steps.find((step) => step.name === run().point.last) ?? run().steps.at(-1);
const stepNames = () => run().steps.map((step) => [step.name, step.name]);
const pathOf = (id) => make("button", { type: "button", className: "link", onclick: () => go({ ...FRESH, view: "rows", step: measuredStep().name, search: id, id }) }, "Its path through the graph");

const pairList = listing($("#diagnostics"), "row", (row) => [
  dot(row.doubtful ? "dropped" : "changed"),
  make("bdi", { className: "first" }, row.question || row.id),
  make("span", { className: "number" }, row.doubtful && (row.value === null || at.measure === "doubtful") ? "in doubt" : row.value === null || at.measure === "doubtful" ? "" : short(row.value)),
  make("bdi", { className: "second" }, row.text || "(nothing)"),
], (row) => trying(async () => {
  const step = measuredStep().name, against = $("#diagnostics [name=against]").value;
  const found = await ask("pair", { run: at.run, step, against, id: row.id });
  const before = text(found.beside.raw, "del"), after = text(found.beside.refined, "ins");
  refill($("#diagnostics .detail"), [
    closing(pairList), text(found.question), doubted(found.doubt, before, after),
    column(against || "reference", before), column(step, after), pathOf(row.id)]);
}));

const DOUBT_BARS = ["no doubt found", "in doubt"];

function barRange({ measure, edges }, bar) {
  if (measure === "doubtful") return DOUBT_BARS[bar];
  const [low, high] = [edges[bar], edges[bar + 1] - (measure.endsWith("words") ? 1 : 0)];
  return low === high ? short(low) : `${short(low)} to ${short(high)}`;
}

function histogram(chart) {
  const highest = Math.max(...chart.counts), ends = chart.measure === "doubtful" ? DOUBT_BARS : [chart.edges[0], chart.edges.at(-1)].map(short);
  const bars = chart.counts.map((rows, bar) => {
    const on = at.measure === chart.measure && at.bar === String(bar), words = `${barRange(chart, bar)}: ${counted(rows, "row")}`, fill = make("i");
    fill.style.height = rows ? `max(2px, ${(100 * rows) / highest}%)` : 0;
    const pick = () => go({ measure: on ? "" : chart.measure, bar: on ? "" : String(bar), first: "", id: "" });
    return make("button", { type: "button", disabled: !rows, title: words, "aria-label": words, "aria-pressed": on, onclick: pick }, fill);
  });
  return make("section", { "data-measure": chart.measure },
    make("h3", {}, chart.title, make("span", { className: "number" }, chart.mean)),
    make("div", { className: "histogram" }, ...bars),
    make("p", { className: "ends" }, ...ends.map((end) => make("span", {}, end))));
}

async function showDiagnostics() {
  const main = $("#diagnostics"), step = measuredStep().name;
  options($("[name=against]", main), [["", "reference"], ...stepNames()], at.against ?? "");
  options($("[name=step]", main), stepNames(), step);
  const { measure, bar, first } = at;
  await measuring("diagnostics", { run: at.run, step, against: $("[name=against]", main).value }, (found, notes) => {
    refill($(".charts", main), found.charts.map(histogram));
    $(".note", main).textContent = notes;
    const chart = found.charts.find((each) => each.measure === measure);
    refill($(".chosen", main), [chart
      ? make("button", { type: "button", "aria-pressed": true, onclick: () => go({ measure: "", bar: "", first: "", id: "" }) }, `${chart.title}, ${barRange(chart, +bar)} ×`)
      : make("span", { className: "quiet" }, "Click a bar for its rows.")]);
    pairList.fill(found);
  }, { measure, bar, first });
}

for (const name of ["against", "step"])
  $(`#diagnostics [name=${name}]`).addEventListener("change", (event) => go({ ...FRESH, [name]: event.target.value }));

// ---- two versions of a step

const KIND_COLOURS = { fell_back_now: "fell_back", refined_now: "created", reworded: "changed", added: "created", removed: "dropped", same: "kept" };
const versionsAsked = () => ({ step: measuredStep().name, old: $("#changes [name=old]").value, new: $("#changes [name=new]").value });

const changeList = listing($("#changes"), "row", (row) => [
  dot(KIND_COLOURS[row.kind]),
  make("bdi", { className: "first" }, row.question || row.id),
  make("span", { className: "number" }, row.words),
  make("bdi", { className: "second" }, row.text || "(nothing)"),
], (row) => trying(async () => {
  const found = await ask("row_versions", { ...versionsAsked(), id: row.id });
  const reference = text(found.reference);
  const side = (one, place) => {
    const response = text(one.text, ["del", "ins"][place]), rejected = one.rejected === null ? null : text(one.rejected);
    return make("section", {},
      make("h3", {}, `${["Old", "New"][place]}: ${one.what}`), response,
      rejected && make("h3", { className: "below" }, "The rejected text"), rejected, doubted(one.doubt, reference, rejected ?? response));
  };
  refill($("#changes .detail"), [closing(changeList), text(found.question), column("Reference", reference), make("div", { className: "pair" }, ...found.sides.map(side))]);
}));

async function showChanges() {
  const main = $("#changes"), step = measuredStep().name, note = $(".note", main);
  options($("[name=step]", main), stepNames(), step);
  const known = await ask("versions", { step }), keys = known.map(([key]) => key);
  const own = keys.filter((key) => key.startsWith(`${at.run} ${run().point.number} `)), newest = own[0] ?? keys[0];
  options($("[name=new]", main), known, keys.includes(at.new) ? at.new : newest);
  options($("[name=old]", main), known, keys.includes(at.old) ? at.old : own[1] ?? keys.find((key) => key !== newest));
  if (known.length < 2) {
    note.textContent = `Two versions of ${step} are needed for this: edit the spec and run it again.`;
    for (const part of all(".edits, .measures, .kinds", main)) refill(part, []);
    return changeList.fill({ total: 0, first: 0, rows: [] });
  }
  compared = JSON.stringify(versionsAsked());
  await measuring("versions_compared", versionsAsked(), (found, notes) => {
    refill($(".edits", main), found.edits.flatMap((edit) => [make("h3", {}, edit.key), make("div", { className: "pair" }, text(edit.raw, "del"), text(edit.refined, "ins"))]));
    refill($(".measures", main), [grid(found.table)]);
    note.textContent = notes;
    refill($(".kinds", main), found.kinds.map(([kind, words, rows]) => make("button", {
      type: "button", "aria-pressed": at.kind === kind, onclick: () => go({ kind: at.kind === kind ? "" : kind, first: "", id: "" }),
    }, dot(KIND_COLOURS[kind]), ` ${words} ${count(rows)}`)));
    changeList.fill(found);
  }, { kind: at.kind, first: at.first });
}

$("#changes [name=step]").addEventListener("change", (event) => go({ ...FRESH, step: event.target.value, old: "", new: "" }));
for (const name of ["old", "new"])
  $(`#changes [name=${name}]`).addEventListener("change", (event) => go({ ...FRESH, [name]: event.target.value }));

// ---- the whole page

const VIEWS = { rows: showRows, thresholds: showThresholds, items: showItems, map: showMap, runs: showRuns, diagnostics: showDiagnostics, changes: showChanges };

function show() {
  if (!runs.length) return;
  if (!Object.hasOwn(VIEWS, at.view)) at.view = "rows";
  for (const main of all("main")) main.hidden = main.id !== at.view;
  const search = $(`#${at.view} [type=search]`);
  if (search && search !== document.activeElement) search.value = at.search ?? "";
  for (const each of all("#views a")) each.toggleAttribute("aria-current", each.hash === `#view=${at.view}`);
  options($("#run"), runs.map((each, number) => [String(number), each.name]), at.run);
  $("#run").hidden = runs.length < 2 || at.view === "items";
  options($("#point"), run().points.map((each) => [String(each.number), each.title]), at.point);
  $("#point").hidden = run().points.length < 2 || ["items", "runs"].includes(at.view);
  const { run: last, running } = run();
  $("#state").textContent = running ? `running for ${lasted(seconds(last.started_at))}` : last?.status ?? "not yet run";
  $("#state").classList.toggle("live", Boolean(running));
  if (!run().steps.length && !["items", "runs"].includes(at.view)) return trouble("This store holds no step yet.");
  trying(VIEWS[at.view]);
}

let stamp = "";

/** Looks whether a run has written something, the less often the longer an answer takes. */
async function watch() {
  const began = performance.now();
  if (!document.hidden || !stamp) await trying(async () => {
    const found = await ask("runs", { stamp });
    if (found) {
      ({ stamp, runs } = found);
      document.title = `${runs.map((each) => each.name).join(", ")} · Refinery`;
      show();
    }
  });
  setTimeout(watch, Math.max(EVERY, 10 * (performance.now() - began)));
}

for (const [number, each] of all("#views a").entries()) {
  each.title = `Key ${number + 1}`;
  each.addEventListener("click", (event) => {
    event.preventDefault();
    go({ ...FRESH, view: each.hash.slice(6) });
  });
}
$("#run").addEventListener("change", (event) => go({ ...FRESH, run: event.target.value, point: "", old: "", new: "" }));
$("#point").addEventListener("change", (event) => go({ ...FRESH, point: event.target.value, old: "", new: "" }));

/** What arrow keys move in a view. */
const enter = () => $(`#${at.view} .found [aria-current], #${at.view} canvas, #${at.view} [type=range]`)?.focus();

addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const main = $(`#${at.view}`), search = $("[type=search]", main), typing = event.target.matches?.("input:not([type=range]), select");
  if (event.key === "Escape") {
    if (event.target === search && search.value) go({ search: (search.value = ""), first: "", id: "" }, true);
    else if (main.classList.contains("reading") || typing) {
      main.classList.remove("reading");
      enter();
    }
  } else if (typing) {
    if (event.target === search && event.key === "ArrowDown") { event.preventDefault(); enter(); }
  } else if (event.key === "/" && search) {
    event.preventDefault();
    search.select();
  } else if (event.key >= "1" && event.key <= "7") {
    all("#views a")[event.key - 1].click();
    enter();
  } else if (event.target === document.body && event.key.startsWith("Arrow")) enter();
});
addEventListener("popstate", () => { read(); show(); });

const THEMES = ["auto", "light", "dark"];
function paint(theme) {
  if (theme === "auto") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = theme;
  $("#theme").textContent = `Colours: ${theme}`;
  try { localStorage.setItem("refinery-theme", theme); } catch { /* a frame may have no storage */ }
}
$("#theme").addEventListener("click", () => {
  paint(THEMES[(THEMES.indexOf($("#theme").textContent.slice(9)) + 1) % THEMES.length]);
  if (at.view === "map") draw();
});
let theme = "auto";
try { theme = localStorage.getItem("refinery-theme") ?? "auto"; } catch { /* as above */ }
paint(THEMES.includes(theme) ? theme : "auto");

read();
watch();
