// The view Runs: several runs or points side by side.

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
