// The whole page: its views, keys and colours.

const EVERY = 2000; // milliseconds between two looks at what a run has written

const VIEWS = { rows: showRows, thresholds: showThresholds, items: showItems, map: showMap, runs: showRuns, diagnostics: showDiagnostics, changes: showChanges, review: showReview, label: showLabel };

/** `isChosen`: by the reader. Else the store has changed, and what they read stays as it is until the new is there. */
function show(isChosen = true) {
  if (!runs.length) return;
  if (!Object.hasOwn(VIEWS, at.view) || (at.view === "label" && !hasLabels)) at.view = "rows";
  $("#views a:last-child").hidden = !hasLabels;
  $("footer").hidden = at.view === "label";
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
  const main = $(`#${at.view}`);
  trying(isChosen ? () => loading(main, VIEWS[at.view]) : VIEWS[at.view], isChosen);
}

let stamp = "";
let hasLabels = false;

/** Looks whether a run has written something, the less often the longer an answer takes. */
async function watch() {
  const began = performance.now();
  if (!document.hidden || !stamp) await trying(async () => {
    const found = await ask("runs", { stamp });
    if (found) {
      const isFirst = !stamp;
      ({ stamp, runs, labels: hasLabels } = found);
      if (isFirst && hasLabels && !location.hash) at.view = "label";
      document.title = `${runs.map((each) => each.name).join(", ")} · Refinery`;
      show(isFirst);
    }
    if (/^(No answer|The run is writing)/.test($("#trouble").textContent)) trouble();
  }, false);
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
  const main = $(`#${at.view}`), search = $("[type=search]", main), typing = event.target.matches?.("input:not([type=range]), select, textarea");
  if (at.view === "label" && pressLabel(event)) return;
  if (at.view === "review" && pressReview(event, typing)) return;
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
  } else if (event.key >= "1" && event.key <= "8") {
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
