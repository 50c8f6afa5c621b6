// The view Review: a person decides on rows, the most doubtful first.

const KINDS = { "": "To review", doubt: "In doubt", rejected: "Rejected", passed: "Passed", unchanged: "Unchanged", decided: "Decided", stale: "Stale", sample: "Random sample" };
const ACTIONS = { a: ["accept", "Take the rewrite"], o: ["keep", "Keep the original"], e: ["edit", "Edit"], d: ["drop", "Drop the row"] };
const ROLES = { user: "Question", system: "System prompt", assistant: "Earlier answer", answer: "Answer" };

let queue = null; // the page of rows
let reviewed = null; // the row that is on the screen; null while another is on its way
let isSaving = false;
const undoable = []; // when this page's decisions were saved
const drafts = new Map(); // what was typed, by row: leaving the editor or undoing loses none of it
const unsaved = new Set();
const askFirst = (event) => event.preventDefault();

const reviewAsked = () => ({ run: at.run, kind: at.kind, search: at.search, within: at.within });
const isEditing = () => Boolean($("#review textarea"));

const reviewList = listing($("#review"), "row", (row) => [
  dot(row.kind),
  make("bdi", { className: "first" }, row.question || row.id),
  make("span", { className: "number" }, row.words),
  make("bdi", { className: "second" }, row.text || "(nothing)"),
], async (row) => {
  reviewed = null;
  showReviewed(await ask("review_row", { ...reviewAsked(), id: row.id }));
});

async function showReview() {
  const main = $("#review");
  const found = await ask("review", { ...reviewAsked(), first: at.first, around: at.id });
  queue = found;
  refill($(".kinds", main), Object.entries(KINDS).filter(([kind]) => found.kinds[kind] || kind === (at.kind ?? "")).map(([kind, words]) => {
    const choose = () => { reviewList.redraw(); go({ ...FRESH, kind, within: at.within }); };
    const button = make("button", { type: "button", name: kind, onclick: choose }, make("b", {}, words), make("span", { className: "number" }, count(found.kinds[kind])));
    button.toggleAttribute("aria-current", kind === (at.kind ?? ""));
    return make("li", {}, button);
  }));
  $(".estimate", main).textContent = found.estimate;
  $(".saved", main).textContent = found.decided ? `${found.decided}. The next run applies them, from ${found.file}` : `Decisions are saved in ${found.file}`;
  $("[type=search]", main).hidden = at.kind === "sample";
  refill($(".within", main), [at.within && at.kind !== "sample" && make("button", { type: "button", "aria-pressed": true, onclick: () => go({ within: "", first: "" }) }, "As filtered in Rows ×")]);
  refill($(".every", main), at.kind === "sample" ? ["Decide on each row in turn; the estimate counts all that you change as wrong."] : !found.total ? [] : [
    `All ${count(found.total)}:`,
    ...["a", "o", "d"].map((key) => make("button", { type: "button", title: `Shift+${key.toUpperCase()}`, onclick: () => decideAll(key) }, ACTIONS[key][1].replace(" the row", "")))]);
  if (!found.rows.length) reviewed = null;
  reviewList.fill(found);
  if (document.activeElement === document.body) reviewList.focus();
}

// ---- one row

function showReviewed(row) {
  const hasRewrite = row.choices.some((choice) => choice.beside);
  const button = (key, words, onclick) => make("button", { type: "button", onclick }, make("kbd", {}, key.toUpperCase()), ` ${words}`);
  const offered = Object.entries(ACTIONS).filter(([key]) => row.choices.length && (hasRewrite || key !== "o"));
  refill($("#review .detail"), [
    closing(reviewList),
    make("div", { className: "keys" },
      ...offered.map(([key, [, words]]) => button(key, key === "a" && !hasRewrite ? "Take it as it is" : words, () => act(key))),
      button("u", row.decision?.state === "lost" ? "Delete this decision" : "Undo", undo)),
    row.decision && decisionOf(row.decision),
    ...row.choices.flatMap((choice) => choiceOf(choice, row)),
    row.support && column("In the document", text(row.support)),
    row.choices.length && make("p", { className: "quiet" }, row.own_id ? `id ${row.own_id} · ` : "",
      make("button", { type: "button", className: "link", onclick: () => go({ ...FRESH, view: "rows", step: measuredStep().name, search: row.id, id: row.id }) }, "Its path through the graph")),
  ]);
  reviewed = row;
}

function choiceOf(choice, row) {
  const title = ROLES[choice.role] ?? choice.role, isAnswer = choice.role === "answer";
  const verdict = choice.is_rejected ? `${isAnswer && row.is_left_out ? "left out" : "rejected"}: ${choice.words}` : choice.words;
  if (!choice.beside) {
    const body = text(choice.reference);
    return [column(isAnswer && verdict ? `${title} (${verdict})` : title, body), doubted(choice.doubt, body, body)];
  }
  const reference = text(choice.beside.raw, "del"), rewrite = text(choice.beside.refined, "ins");
  return [
    doubted(choice.doubt, reference, rewrite),
    make("div", { className: "pair" }, column(isAnswer ? "Original" : `${title}, original`, reference), column(verdict ? `Rewrite (${verdict})` : "Rewrite", rewrite)),
  ];
}

function decisionOf(decision) {
  const holds = ["keep", "drop"].includes(decision.kind) ? "It still holds" : "It is not applied";
  const state = { current: "", stale: ` Stale: the row has changed since. ${holds} until you decide again.`, lost: " Stale: no row of this run fits it." }[decision.state];
  const isStale = decision.state !== "current";
  return make("div", { className: isStale ? "decision is-stale" : "decision" },
    make("p", {}, make("b", {}, `Decided: ${decision.words}`), ` (line ${decision.line}${decision.note ? `, ${decision.note}` : ""}).${state}`),
    isStale && decision.question ? column("The question then", text(decision.question)) : null,
    isStale && decision.reference ? column("The original then", text(decision.reference)) : null,
    ...decision.turns.map((turn) => column("Your text for an earlier turn", text(turn))),
    decision.text ? column("Your text", text(decision.text)) : null);
}

function edit(row) {
  const texts = drafts.get(row.id) ?? [...row.texts];
  const areas = texts.map((value, place) => make("textarea", {
    value, dir: "auto", rows: Math.min(14, 2 + (value.length >> 7) + value.split("\n").length), "aria-label": ROLES[row.choices[place].role] ?? "Turn",
    oninput: ({ target }) => {
      drafts.set(row.id, Object.assign(texts, { [place]: target.value }));
      unsaved.add(row.id);
      addEventListener("beforeunload", askFirst);
    },
  }));
  const save = () => decide(row, { decision: "edit", texts });
  const form = make("div", { className: "asked", onkeydown: (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.repeat) save();
  } }, ...areas.map((area, place) => column(ROLES[row.choices[place].role] ?? "Turn", area)));
  refill($("#review .detail"), [
    make("div", { className: "keys" },
      make("button", { type: "button", onclick: save }, make("kbd", {}, "Ctrl+Enter"), " Save"),
      make("button", { type: "button", onclick: stopEditing }, make("kbd", {}, "Esc"), " Leave")),
    form,
    column("Original", text(row.choices.at(-1).reference)),
    row.support && column("In the document", text(row.support))]);
  areas.at(-1).focus();
}

function stopEditing() {
  showReviewed(reviewed);
  reviewList.focus();
}

// ---- decisions

/** Saves, then shows the queue anew. Until the next row is on the screen, no key decides anything. */
async function saving(work) {
  if (isSaving) return;
  isSaving = true;
  await trying(async () => {
    await work();
    reviewed = null;
    reviewList.redraw();
    await showReview();
    reviewList.focus();
  });
  isSaving = false;
}

function report(words) {
  $("#review .done").textContent = words;
}

const decide = (row, sent) => saving(async () => {
  const next = reviewList.neighbour();
  const saved = await send("decide", reviewAsked(), { ...sent, id: row.id, seen: row.seen });
  unsaved.delete(row.id);
  if (!unsaved.size) removeEventListener("beforeunload", askFirst);
  undoable.push(saved.at);
  report("Saved. U undoes it.");
  note({ id: next }, true);
});

function act(key) {
  if (!reviewed?.choices.length || isSaving) return;
  if (key === "e") edit(reviewed);
  else decide(reviewed, { decision: ACTIONS[key][0] });
}

function decideAll(key) {
  if (!queue?.total || at.kind === "sample" || isSaving) return;
  const dialog = $("#review dialog"), { seen, total } = queue, [decision, words] = ACTIONS[key];
  $("p", dialog).textContent = `${words}, for ${total === 1 ? "the one row" : `all ${count(total)} rows`} that this list shows?`;
  dialog.returnValue = "";
  dialog.onclose = () => dialog.returnValue && saving(async () => {
    const saved = await send("decide", reviewAsked(), { decision, seen });
    undoable.push(saved.at);
    report(`Saved for ${counted(saved.rows, "row")}. U undoes it.`);
  });
  dialog.showModal();
}

/** Takes back the decision that the row shows, or else this page's last one. */
function undo() {
  const shown = reviewed?.decision && { id: reviewed.id, seen: reviewed.decision.seen };
  const isOwn = undoable.length && !(shown && ["decided", "stale"].includes(at.kind));
  if (!isOwn && !shown) return report("Nothing to undo here. Earlier decisions are under Decided.");
  saving(async () => {
    const undone = await send("undo", reviewAsked(), isOwn ? { at: undoable.at(-1) } : shown);
    if (isOwn) undoable.pop();
    report(`Took back ${counted(undone.rows, "decision")}.`);
    note({ id: undone.id ?? "" }, true);
  });
}

/** Returns whether the key was this view's. */
function pressReview(event, isTyping) {
  if ($("#review dialog").open) {
    if (event.repeat) event.preventDefault();
    return true;
  }
  if (isEditing()) {
    if (event.key === "Escape") stopEditing();
    return true;
  }
  const key = event.key.toLowerCase();
  if (event.repeat && event.target.closest?.(".keys")) event.preventDefault(); // a held Enter on a button
  if (isTyping || !(key in ACTIONS || key === "u")) return false;
  event.preventDefault();
  if (event.repeat) return true;
  if (key === "u") undo();
  else if (event.shiftKey && key !== "e") decideAll(key);
  else act(key);
  return true;
}
