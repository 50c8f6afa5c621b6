// The view Diagnostics: how two steps differ, and where.

const pathOf = (id) => make("button", { type: "button", className: "link", onclick: () => go({ ...FRESH, view: "rows", step: measuredStep().name, search: id, id }) }, "Its path through the graph");

const pairList = listing($("#diagnostics"), "row", (row) => [
  dot(row.doubtful ? "dropped" : "changed"),
  make("bdi", { className: "first" }, row.question || row.id),
  make("span", { className: "number" }, row.doubtful && (row.value === null || at.measure === "doubtful") ? "in doubt" : row.value === null || at.measure === "doubtful" ? "" : short(row.value)),
  make("bdi", { className: "second" }, row.text || "(nothing)"),
], async (row) => {
  const step = measuredStep().name, against = $("#diagnostics [name=against]").value;
  const found = await ask("pair", { run: at.run, step, against, id: row.id });
  const before = text(found.beside.raw, "del"), after = text(found.beside.refined, "ins");
  refill($("#diagnostics .detail"), [
    closing(pairList), text(found.question), doubted(found.doubt, before, after),
    column(against || "reference", before), column(step, after), pathOf(row.id)]);
});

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
    const pick = () => go({ measure: on ? "" : chart.measure, bar: on ? "" : String(bar), group: "", first: "", id: "" });
    return make("button", { type: "button", disabled: !rows, title: words, "aria-label": words, "aria-pressed": on, onclick: pick }, fill);
  });
  return make("section", { "data-measure": chart.measure },
    make("h3", {}, chart.title, make("span", { className: "number" }, chart.mean)),
    make("div", { className: "histogram" }, ...bars),
    make("p", { className: "ends" }, ...ends.map((end) => make("span", {}, end))));
}

/** The topics, or the values of a column, worst first. */
function showGroups({ by, groupings, groups: [heads, ...lines] }) {
  const place = $("#diagnostics .groups");
  place.hidden = !lines.length;
  options($("[name=by]", place), groupings.map((name) => [name, `by ${name}`]), by);
  const button = (name) => make("button", {
    type: "button", title: name, "aria-pressed": at.group === name, onclick: () => go({ by, group: at.group === name ? "" : name, measure: "", bar: "", first: "", id: "" }),
  }, name);
  refill($(".lines", place), [grid([heads, ...lines.map(([name, ...cells]) => [button(name), ...cells])])]);
}

async function showDiagnostics() {
  const main = $("#diagnostics"), step = measuredStep().name;
  options($("[name=against]", main), [["", "reference"], ...stepNames()], at.against ?? "");
  options($("[name=step]", main), stepNames(), step);
  const { measure, bar, first, by, group } = at;
  await measuring("diagnostics", { run: at.run, step, against: $("[name=against]", main).value }, (found, notes) => {
    refill($(".charts", main), found.charts.map(histogram));
    $(".note", main).textContent = notes;
    showGroups(found);
    const chart = found.charts.find((each) => each.measure === measure);
    const chosen = chart ? `${chart.title}, ${barRange(chart, +bar)}` : group && `${found.by}: ${group}`;
    refill($(".chosen", main), [chosen
      ? make("button", { type: "button", "aria-pressed": true, onclick: () => go({ measure: "", bar: "", group: "", first: "", id: "" }) }, `${chosen} ×`)
      : make("span", { className: "quiet" }, "Click a group or a bar for its rows.")]);
    pairList.fill(found);
  }, { measure, bar, first, by, group });
}

for (const name of ["against", "step", "by"])
  $(`#diagnostics [name=${name}]`).addEventListener("change", (event) => go({ ...FRESH, [name]: event.target.value }));
