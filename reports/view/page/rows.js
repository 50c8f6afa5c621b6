// The view Rows: the rows of a step, filters by their scores, and one row with its path.

const rowList = listing($("#rows"), "row", (row) => [
  dot(row.action),
  make("bdi", { className: "first" }, row.question || row.id),
  make("span", { className: "number" }, row.value === null ? (row.reason === "ok" ? "" : plain(row.reason)) : short(row.value)),
  make("bdi", { className: "second" }, row.text || "(nothing)"),
], async (row) => showRow(await ask("row", { run: at.run, step: chosenStep().name, id: row.id })));

async function showRows() {
  const main = $("#rows"), step = chosenStep();
  steps($(".steps", main), true);
  const { run, action, reason, search, bounds, order, down, first } = at;
  rowList.fill(await ask("rows", { run, step: step.name, action, reason, search, bounds, order, down, first, around: at.id }));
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
  const way = row.ways.map((one, place) => {
    const other = one.id !== row.ways[place - 1]?.id && one.id !== row.id;
    const changed = one.response !== null && one.response !== one.before;
    const given = one.is_rejected ? one.before : null;
    const button = make("button", { type: "button", onclick: () => go({ ...FRESH, step: one.step, id: one.id }) }, dot(one.action), make("b", {}, one.step), ` ${plain(one.action)}${one.reason === "ok" ? "" : `: ${plain(one.reason)}`}`);
    button.toggleAttribute("aria-current", one === here);
    return make("li", {},
      other ? make("p", { className: "quiet" }, "Made from ", link(one.id)) : null,
      button,
      make("span", { className: "quiet" }, one.words.join("; ").slice(0, 160)),
      one.other ? make("p", { className: "quiet" }, "The other row: ", link(one.other)) : null,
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
    row.origin?.passage && row.origin.support ? column("Its passage", text(row.origin.passage)) : null,
    here.candidates.length > 1 ? make("details", {}, make("summary", {}, counted(here.candidates.length, "candidate")), ...here.candidates.map((each) => text(each))) : null,
    here.words.length ? make("ul", { className: "scores" }, ...here.words.map((words) => make("li", {}, words))) : null,
    row.costs.length ? make("h3", {}, "Its influence on forgetting") : null,
    row.costs.length ? make("ul", { className: "costs" }, ...row.costs.map(cost)) : null,
    make("h3", {}, "Its path through the graph"),
    make("ol", { className: "way" }, ...way),
    row.made.length ? make("p", { className: "quiet" }, `${counted(row.made_in_all, "row")} made from it: `, ...row.made.flatMap((id) => [link(id), " "])) : null,
  ]);
}

const link = (id) => make("button", { type: "button", className: "link", onclick: () => trying(async () => showRow(await ask("row", { run: at.run, id }))) }, id.slice(0, 12));

$("#rows [name=review]").addEventListener("click", () => {
  const { action, reason, search, bounds } = at;
  const within = new URLSearchParams(Object.entries({ step: chosenStep().name, action, reason, search, bounds }).filter(([, value]) => value));
  go({ ...FRESH, view: "review", within: String(within) });
});

// ---- filters by scores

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
