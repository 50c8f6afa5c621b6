// The view Map: rows by topic.

let points = [], skills = [], topics = [], seen = -1, view = null;

async function showMap() {
  const main = $("#map"), step = chosenStep();
  steps($(".steps", main), false);
  for (const name of ["colour", "side"]) $(`[name=${name}]`, main).value = at[name] ?? "";
  if (points.step !== step.fingerprint) $(".note", main).textContent = "Embedding and placing the rows; the first time, that may take a minute…";
  const found = await once("space", step);
  if (points !== found.points) seen = -1;
  points = Object.assign(found.points, { step: step.fingerprint });
  topics = found.topics;
  skills = [...new Set(points.map((point) => point.lost).filter(Boolean))].sort();
  const sampled = points.length < found.rows ? `A sample of ${count(points.length)} of ${counted(found.rows, "row")}` : counted(found.rows, "row");
  $(".note", main).textContent = points.length
    ? `${sampled}, each placed by its topic, question and answer (t-SNE): neighbours are alike, but longer distances mean little.${costly(found.trained)}`
    : "This step delivers too few rows for a map.";
  draw();
}

/** What the colours of cost speak of, where they are chosen. */
function costly(trained) {
  if (!["cost", "lost"].includes(at.colour)) return "";
  return trained ? ` Influence scores are those of ${trained}.` : " No influence score is known yet: `refinery attribute` finds them.";
}

const OUTCOMES = ["kept", "changed", "created", "fell_back"];
const COSINES = ["below 0.5", "0.5 to 0.7", "0.7 to 0.8", "0.8 to 0.9", "0.9 to 0.97", "0.97 and above"];

/** Colour, words and place in the legend of a point. */
function meaning(point, named) {
  if (at.colour === "lost") return point.lost ? [named(`--series-${skills.indexOf(point.lost) % 8}`), plain(point.lost), skills.indexOf(point.lost)] : [named("--rule"), "unknown", Infinity];
  if (at.colour === "cost") {
    if (point.place === undefined) return [named("--rule"), "unknown", Infinity];
    const part = [0.1, 0.5, 1].findIndex((limit) => point.place <= limit);
    return [named(["--kind-dropped", "--kind-fell-back", "--kind-kept"][part]), ["among the most harmful 10%", "among the most harmful 50%", "the others"][part], part];
  }
  if (at.colour === "cosine") {
    if (point.cosine === undefined) return [named("--rule"), point.action === "fell_back" ? "fell back" : "unknown", Infinity];
    const part = [0.5, 0.7, 0.8, 0.9, 0.97].filter((limit) => point.cosine >= limit).length;
    return [named(["--kind-dropped", "--kind-fell-back", "--series-4", "--kind-kept", "--kind-changed", "--kind-created"][part]), COSINES[part], part];
  }
  if (at.colour === "outcome" || !topics.length) return [named(`--kind-${point.action.replace("_", "-")}`), plain(point.action), OUTCOMES.indexOf(point.action)];
  const topic = topics.indexOf(point.topic);
  return [`oklch(${topic % 2 ? 0.72 : 0.58} 0.15 ${(topic * 137.5) % 360})`, point.topic, topic];
}

/** Writes each topic's name where most of its rows lie. */
function nameTopics(pen, named) {
  const middle = (values) => values.sort((one, other) => one - other)[values.length >> 1];
  Object.assign(pen, { globalAlpha: 1, globalCompositeOperation: "source-over", font: `600 12px ${named("--sans")}`, textAlign: "center", lineWidth: 4, lineJoin: "round" });
  Object.assign(pen, { strokeStyle: named("--paper"), fillStyle: named("--ink") });
  for (const topic of topics) {
    const places = points.filter((point) => point.topic === topic).map(placed);
    const [x, y] = [0, 1].map((axis) => middle(places.map((place) => place[axis])));
    pen.strokeText(topic, x, y);
    pen.fillText(topic, x, y);
  }
}

function draw() {
  const canvas = $("#map canvas"), box = canvas.getBoundingClientRect(), dense = devicePixelRatio || 1;
  if (!box.width) return;
  [canvas.width, canvas.height] = [box.width * dense, box.height * dense];
  const pen = canvas.getContext("2d"), ends = points.flatMap((point) => [point.refined, point.raw]);
  const side = (axis) => ends.map((place) => place[axis]).reduce(([low, high], value) => [Math.min(low, value), Math.max(high, value)], [Infinity, -Infinity]);
  const [[left, right], [low, high]] = [side(0), side(1)], edge = 14;
  const [wide, tall] = [(box.width - 6 * edge) / (right - left || 1), (box.height - 2 * edge) / (high - low || 1)];
  view = ([x, y]) => [box.width / 2 + (x - (left + right) / 2) * wide, box.height / 2 - (y - (low + high) / 2) * tall];
  pen.scale(dense, dense);
  const style = getComputedStyle(document.documentElement), named = (name) => style.getPropertyValue(name).trim();
  const legend = new Map(), size = points.length > 1500 ? 2 : 3.2;
  points.forEach((point, place) => {
    const [colour, words, rank] = meaning(point, named), [both, raw] = [at.side === "both", at.side === "raw"];
    const shown = raw ? point.raw : point.refined;
    legend.set(words, [colour, (legend.get(words)?.[1] ?? 0) + 1, rank]);
    pen.strokeStyle = pen.fillStyle = colour;
    pen.globalAlpha = 0.8;
    pen.globalCompositeOperation = words === "unknown" ? "destination-over" : "source-over"; // grey hides no colour
    pen.beginPath();
    pen.arc(...view(shown), place === seen ? size + 3 : size, 0, 7);
    pen.fill();
    if (both || place === seen) {
      pen.globalAlpha = place === seen ? 1 : 0.25;
      pen.beginPath();
      pen.moveTo(...view(point.raw));
      pen.lineTo(...view(point.refined));
      pen.stroke();
    }
  });
  nameTopics(pen, named);
  const order = [...legend].sort(([, one], [, other]) => one[2] - other[2]);
  refill($("#map .legend"), order.map(([words, [colour, rows]]) => {
    const mark = make("i", { className: "dot" });
    mark.style.background = colour;
    return make("span", {}, mark, `${words}: ${count(rows)}`);
  }));
  const here = points[seen];
  refill($("#map .here"), here ? [make("b", {}, here.question || here.id), ` ${plain(here.action)}${here.reason === "ok" ? "" : `: ${plain(here.reason)}`}${here.cosine === undefined ? "" : `, cosine ${short(here.cosine)}`}`] : []);
}

const placed = (point) => view(at.side === "raw" ? point.raw : point.refined);
const openPoint = () => points[seen] && go({ ...FRESH, view: "rows", step: chosenStep().name, search: points[seen].id, id: points[seen].id });

/** The nearest point to a place, among those that `fits` lets through. */
function nearest([x, y], fits = () => true) {
  let [best, least] = [-1, Infinity];
  points.forEach((point, place) => {
    const [dx, dy] = placed(point).map((value, axis) => value - [x, y][axis]);
    if (fits(dx, dy) && dx * dx + dy * dy < least) [best, least] = [place, dx * dx + dy * dy];
  });
  return [best, Math.sqrt(least)];
}

function pointAt(event) {
  if (!points.length || !view) return;
  const [place, distance] = nearest([event.offsetX, event.offsetY]);
  const now = distance < 24 ? place : -1;
  if (now !== seen) { seen = now; draw(); }
}

$("#map canvas").addEventListener("pointermove", pointAt);
$("#map canvas").addEventListener("click", (event) => {
  pointAt(event); // a finger has not moved there first
  openPoint();
});
$("#map canvas").addEventListener("keydown", (event) => {
  const ways = { ArrowRight: (dx, dy) => dx > Math.abs(dy), ArrowLeft: (dx, dy) => -dx > Math.abs(dy), ArrowDown: (dx, dy) => dy > Math.abs(dx), ArrowUp: (dx, dy) => -dy > Math.abs(dx) };
  if (event.key === "Enter") return void openPoint();
  if (!ways[event.key] || !points.length) return;
  event.preventDefault();
  const [next] = seen < 0 ? [0] : nearest(placed(points[seen]), ways[event.key]);
  if (next >= 0) { seen = next; draw(); }
});
for (const name of ["colour", "side"]) $(`#map [name=${name}]`).addEventListener("change", (event) => go({ [name]: event.target.value }));
const fit = () => at.view === "map" && draw(); // a legend that grows takes room, too
new ResizeObserver(() => requestAnimationFrame(fit)).observe($("#map canvas"));
