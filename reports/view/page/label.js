// The view Label: which of two answers is better, blind. It also runs alone, in the file of `refinery label --to`.

const LABEL_KEYS = { 1: "a", a: "a", 2: "b", b: "b", 0: "tie", t: "tie" };
const TIME_TO_SEE = 400; // milliseconds; the second click of a double click comes sooner

let labelling = null; // { sheet, save, place, shownAt }

const itemName = (item) => `${item.id} ${item.turn}`;
const firstOpen = ({ items, answers }) => [...items, null].findIndex((item) => !item || !(itemName(item) in answers));

async function showLabel() {
  if (!labelling) startLabelling(await ask("label"), (answer) => send("label", {}, answer));
}

/** Without a server, the answers are kept in the browser until they are downloaded. */
function labelOffline(sheet) {
  const key = `refinery-${sheet.name}`, download = $("#label [name=download]");
  try { sheet.answers = JSON.parse(localStorage.getItem(key) || "{}"); } catch { /* storage is off */ }
  startLabelling(sheet, (answer) => {
    try { localStorage.setItem(key, JSON.stringify({ ...sheet.answers, [itemName(answer)]: answer.choice })); } catch { /* kept until the page is closed */ }
  });
  download.hidden = false;
  download.onclick = () => {
    const answers = sheet.items.filter((item) => itemName(item) in sheet.answers).map((item) => ({ id: item.id, turn: item.turn, choice: sheet.answers[itemName(item)] }));
    const file = new Blob([JSON.stringify({ sheet: sheet.name, answers }, null, 1)], { type: "application/json" });
    Object.assign(document.createElement("a"), { href: URL.createObjectURL(file), download: "answers.json" }).click();
  };
  addEventListener("keydown", (event) => event.ctrlKey || event.metaKey || event.altKey || pressLabel(event));
}

function startLabelling(sheet, save) {
  labelling = { sheet, save };
  showPair(firstOpen(sheet));
}

function showPair(place) {
  const main = $("#label"), { items, answers } = labelling.sheet, item = items[place];
  const done = items.filter((each) => itemName(each) in answers).length;
  Object.assign(labelling, { place, shownAt: performance.now() });
  Object.assign($("progress", main), { max: items.length || 1, value: done });
  $("[role=status]", main).textContent = `${done} of ${items.length} judged${item?.turn ? ", second look" : ""}`;
  const next = $("[name=download]", main).hidden ? "`refinery diagnose` and the view Diagnostics show the result." : "Download the answers, and send that file back.";
  refill($(".asked", main), item
    ? [column("Question", text(item.question)), make("div", { className: "pair" }, column("Answer A", text(item.a)), column("Answer B", text(item.b)))]
    : [make("p", {}, `All judged. ${next}`)]);
  for (const button of all("[data-choice]", main)) {
    button.disabled = !item;
    button.setAttribute("aria-pressed", Boolean(item) && answers[itemName(item)] === button.dataset.choice);
  }
  $("[name=back]", main).disabled = place === 0;
  $(".detail", main).scrollTo(0, 0);
}

async function label(choice) {
  const { sheet, save, place, shownAt } = labelling, item = sheet.items[place], note = $("#label .note");
  if (!item || performance.now() - shownAt < TIME_TO_SEE) return;
  labelling.shownAt = Infinity;
  try {
    await save({ id: item.id, turn: item.turn, choice });
    sheet.answers[itemName(item)] = choice;
    note.textContent = "";
    showPair(firstOpen(sheet));
  } catch (error) {
    note.textContent = `Not saved: ${error instanceof TypeError ? "`refinery label` no longer answers. Start it again; nothing that was saved is lost." : error.message}`;
    labelling.shownAt = shownAt;
  }
}

const labelBack = () => labelling.place > 0 && showPair(labelling.place - 1);

/** Returns whether the key was this view's. */
function pressLabel(event) {
  const key = event.key.toLowerCase();
  if (event.repeat && event.target.closest?.(".keys")) event.preventDefault(); // a held Enter on a button
  if (!labelling || !(key in LABEL_KEYS || key === "z")) return false;
  if (event.repeat) return true;
  if (key === "z") labelBack();
  else label(LABEL_KEYS[key]);
  return true;
}

for (const button of all("#label [data-choice]")) button.addEventListener("click", () => label(button.dataset.choice));
$("#label [name=back]").addEventListener("click", labelBack);
