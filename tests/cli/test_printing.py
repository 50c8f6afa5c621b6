"""Tables in a narrow terminal."""

from refinery.cli.printing import console, print_wide_table


def test_wide_table_continues_below_and_loses_no_cell() -> None:
    titles = ["train.defaults.learning_rate", "method", *(f"benchmark_number_{n}" for n in range(7))]
    rows = [[rate, "sft", *(f"0.{row}{n}5" for n in range(7))] for row, rate in enumerate(("0.001", "0.0001"))]
    out = console(80)
    with out.capture() as captured:
        print_wide_table(out, titles, rows, labels=2)
    assert max(map(len, captured.get().splitlines())) <= 80
    read: list[dict[str, str]] = [{}, {}]
    for part in captured.get().strip().split("\n\n"):
        head, *lines = (line.split() for line in part.splitlines())
        assert head[:2] == titles[:2]
        for cells, line in zip(read, lines, strict=True):
            cells.update(zip(head, line, strict=True))
    assert read == [dict(zip(titles, row, strict=True)) for row in rows]
