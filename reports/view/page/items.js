// The view Items: the test items that one checkpoint lost and gained against another.

const itemList = listing($("#items"), "item", (item) => [
  make("i", { className: `dot ${item.change}` }),
  make("bdi", { className: "first" }, ending(item.prompt, 140)),
  make("span", { className: "number" }, item.change),
  make("bdi", { className: "second" }, `${item.benchmark}: ${item.answers[1].slice(0, 140) || "(nothing)"}`),
], (item) => {
  refill($("#items .detail"), itemParts(item));
  if (item.change === "lost") trying(() => showBehind(item), false);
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
