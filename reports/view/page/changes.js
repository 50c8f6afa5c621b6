// The view Changes: two versions of a step.

const KIND_COLOURS = { fell_back_now: "fell_back", refined_now: "created", reworded: "changed", added: "created", removed: "dropped", same: "kept" };
const versionsAsked = () => ({ step: measuredStep().name, old: $("#changes [name=old]").value, new: $("#changes [name=new]").value });

const changeList = listing($("#changes"), "row", (row) => [
  dot(KIND_COLOURS[row.kind]),
  make("bdi", { className: "first" }, row.question || row.id),
  make("span", { className: "number" }, row.words),
  make("bdi", { className: "second" }, row.text || "(nothing)"),
], async (row) => {
  const found = await ask("row_versions", { ...versionsAsked(), id: row.id });
  const reference = text(found.reference);
  const side = (one, place) => {
    const response = text(one.text, ["del", "ins"][place]), rejected = one.rejected === null ? null : text(one.rejected);
    return make("section", {},
      make("h3", {}, `${["Old", "New"][place]}: ${one.what}`), response,
      rejected && make("h3", { className: "below" }, "The rejected text"), rejected, doubted(one.doubt, reference, rejected ?? response));
  };
  refill($("#changes .detail"), [closing(changeList), text(found.question), column("Reference", reference), make("div", { className: "pair" }, ...found.sides.map(side))]);
});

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
