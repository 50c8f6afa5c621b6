// A list that is walked through by keyboard; beyond its ends the page is turned.

const PAGE = 50; // rows that the server sends at a time

function listing(main, noun, line, choose) {
  const list = $(".found", main), number = $(".count", main), detail = $(".detail", main);
  const [back, on] = ["back", "on"].map((name) => $(`[name=${name}]`, main));
  let found = { total: 0, first: 0, rows: [] }, place = 0, entering = "", drawn = "";

  const mark = (focus) => all("button", list).forEach((button, n) => {
    button.tabIndex = n === place ? 0 : -1;
    button.toggleAttribute("aria-current", n === place);
    if (n === place && focus) { button.focus({ preventScroll: true }); button.scrollIntoView({ block: "nearest" }); }
  });
  const open = (row) => {
    const key = JSON.stringify([at.run, at.point, at.step, at.a, at.b, at.against, at.old, at.new, compared, run().costs, row]);
    if (key !== drawn) trying(() => loading(detail, () => choose(row)), false); // else it stands there, with what was unfolded in it
    drawn = key;
  };
  const pick = (to) => {
    place = to;
    mark(true);
    note({ id: found.rows[place].id }, true);
    open(found.rows[place]);
  };
  const turn = (by, enter) => {
    const first = found.first + by * PAGE;
    if (first < 0 || first >= found.total) return;
    entering = enter;
    go({ first: first || "", id: "" }, true);
  };
  const reading = (yes) => {
    main.classList.toggle("reading", yes);
    if (yes) detail.focus(); else mark(true);
  };
  list.addEventListener("keydown", (event) => {
    const to = { ArrowDown: place + 1, j: place + 1, ArrowUp: place - 1, k: place - 1, Home: 0, End: found.rows.length - 1 }[event.key];
    const page = { PageDown: 1, PageUp: -1 }[event.key];
    if ((to === undefined && !page) || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    if (page) turn(page, "top");
    else if (to < 0) turn(-1, "end");
    else if (to >= found.rows.length) turn(1, "top");
    else pick(to);
  });
  list.addEventListener("click", (event) => {
    const button = event.target.closest("button");
    if (!button) return;
    pick(all("button", list).indexOf(button));
    if (!event.detail || matchMedia("(max-width: 44rem)").matches) reading(true); // by Enter, or there is room for one alone
  });
  back.addEventListener("click", () => turn(-1, ""));
  on.addEventListener("click", () => turn(1, ""));

  return {
    fill(answer) {
      const isNew = found.rows[place]?.id !== at.id;
      found = answer;
      if (found.total && !found.rows.length) return void go({ first: "" }, true); // there are fewer than there were
      const focused = list.contains(document.activeElement);
      if (found.first !== +(at.first || 0)) note({ first: found.first || "" }, true); // the page of the chosen row
      const known = found.rows.findIndex((row) => row.id === at.id);
      place = known >= 0 ? known : entering === "end" ? found.rows.length - 1 : 0;
      refill(list, found.rows.map((row) => make("li", {}, make("button", { type: "button" }, ...line(row)))));
      mark(focused || Boolean(entering));
      if (known >= 0 && isNew) $("[aria-current]", list).scrollIntoView({ block: "nearest" });
      entering = "";
      number.textContent = found.total ? `${count(found.first + 1)}–${count(found.first + found.rows.length)} of ${counted(found.total, noun)}` : `no ${noun} fits`;
      back.disabled = found.first === 0;
      on.disabled = found.first + found.rows.length >= found.total;
      if (found.rows.length) open(found.rows[place]);
      else refill(detail, [drawn = ""]);
    },
    close: () => reading(false),
    focus: () => mark(true),
    redraw: () => { drawn = ""; },
    /** The id of the row after the chosen one, or else of that before. */
    neighbour: () => (found.rows[place + 1] ?? found.rows[place - 1])?.id ?? "",
  };
}

const closing = (list) => make("button", { type: "button", className: "close", onclick: () => list.close() }, "← back to the list");

for (const input of all("[type=search]")) {
  let typed = 0;
  input.addEventListener("input", () => {
    clearTimeout(typed);
    typed = setTimeout(() => go({ search: input.value, first: "", id: "" }, true), 150);
  });
}
