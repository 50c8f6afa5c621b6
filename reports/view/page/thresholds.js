// The view Thresholds: which rows would pass at another value.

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
  const change = passed - now, alike = value === curve.at ? ", as it is set" : `, as many as at ${short(curve.at)}`;
  const words = change ? `, ${count(Math.abs(change))} ${change < 0 ? "fewer" : "more"} than at ${short(curve.at)}` : alike;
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
