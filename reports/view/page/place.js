// Where the reader is, and the questions to the server.

// ---- where the reader is: in the address, so that a reload and the back button know it

const FRESH = { action: "", reason: "", search: "", bounds: "", order: "", down: "", first: "", id: "", benchmark: "", change: "", measure: "", bar: "", kind: "", group: "", within: "" };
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
  const found = await request(what, asked, { signal });
  if (signal.aborted) throw new DOMException("", "AbortError");
  return found;
}

/** Saves something. It is never given up for a newer request. */
const send = (what, asked, body) => request(what, asked, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });

async function request(what, asked, how) {
  for (;;) {
    const reply = await fetch(`${what}?${new URLSearchParams(Object.entries({ point: at.point, ...asked }).filter(([, value]) => value))}`, how);
    if (reply.ok) return reply.status === 204 ? null : reply.json();
    if (reply.status !== 503) throw new Error(await reply.text());
    trouble("The run is writing to the store. This page continues when it is done.");
  }
}

/** Dims what is about to be replaced, so that nobody reads it as the answer to their choice. */
async function loading(place, work) {
  const mine = (place.loads = (place.loads ?? 0) + 1);
  place.setAttribute("aria-busy", "true");
  try {
    return await work();
  } finally {
    if (place.loads === mine) place.removeAttribute("aria-busy");
  }
}

function trouble(words = "") {
  $("#trouble").textContent = words;
  $("#trouble").hidden = !words;
}

/** Runs what fills the page. An answer that nobody waits for any more is no trouble. */
async function trying(work, clears = true) {
  try {
    await work();
    if (clears) trouble();
  } catch (error) {
    if (error.name !== "AbortError") trouble(error instanceof TypeError ? "No answer: is `refinery view` still running?" : error.message);
  }
}

// ---- the steps of a run

let runs = [];
let compared = ""; // the two versions that the view Changes shows

/** The chosen run, with the steps of the chosen point of its matrix. */
function run() {
  const chosen = runs[at.run] ?? runs[0], point = chosen.points.find((each) => String(each.number) === at.point) ?? chosen.points[0];
  return { ...chosen, steps: point.steps, point };
}
const actionOf = (part) => (["joined", "expanded"].includes(part.reason) ? "passed_on" : part.action);
const handed = (step) => step.rows - step.actions.dropped;
const chosenStep = () => run().steps.find((step) => step.name === at.step) ?? run().steps.at(-1);

/** Steps as buttons, with what became of their rows; of the chosen one also the reasons, which filter. */
function steps(place, reasons) {
  const chosen = chosenStep();
  refill(place, run().steps.map((step) => {
    const parts = Object.entries(step.reasons.reduce((sums, part) => ({ ...sums, [actionOf(part)]: (sums[actionOf(part)] ?? 0) + part.rows }), {}));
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
      return make("li", {}, make("button", { type: "button", onclick: pick, "aria-pressed": on, title: plain(part.action) }, dot(actionOf(part)), words, make("span", { className: "number" }, count(part.rows))));
    }));
    const authors = list && step.authors && make("p", { className: "quiet" }, step.authors);
    return make("li", {}, button, list || null, authors || null);
  }));
  if (place.dataset.step !== chosen.name) $("[aria-current]", place).scrollIntoView({ block: "nearest", inline: "nearest" });
  place.dataset.step = chosen.name;
}

const kept = new Map();

/** The answer to a question about a step, asked once for as many rows as it has. */
async function once(what, step, more = {}) {
  const key = JSON.stringify([what, at.run, at.point, step.fingerprint, step.rows, run().costs, more]);
  if (!kept.has(key)) kept.set(key, await ask(what, { run: at.run, step: step.name, ...more }, key));
  return kept.get(key);
}

let encoded = "";

/** Fills a view at once without cosines, and again when the texts are encoded. `more` does not change what is measured. */
async function measuring(what, asked, fill, more = {}) {
  const key = JSON.stringify([what, asked, at.point, run().steps.map((step) => step.fingerprint)]);
  if (key !== encoded) {
    const quick = await ask(what, { ...asked, ...more });
    $(`#${at.view}`).removeAttribute("aria-busy");
    fill(quick, [...quick.notes, "Encoding the texts for their cosines…"].join("\n"));
  }
  const found = await ask(what, { ...asked, ...more, embed: "1" });
  encoded = key;
  fill(found, found.notes.join("\n"));
}

const measuredStep = () => run().steps.find((step) => step.name === at.step) ?? run().steps.find((step) => step.name === run().point.last) ?? run().steps.at(-1);
const stepNames = () => run().steps.map((step) => [step.name, step.name]);
