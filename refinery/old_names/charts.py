"""Old signatures for charts, which took their name, title and description. A Figure gives them these."""

from collections.abc import Callable

from reports.blocks import Chart
from reports.charts import designs, diagnostics, models, rows, svg


def _named(draw: Callable[..., Chart | None]) -> Callable[..., Chart | None]:
    return lambda name, title, description, *data, **options: draw(*data, **options)


chart = _named(svg.chart)
tradeoff, dots, curves = _named(models.tradeoff), _named(models.dots), _named(models.curves)
grid_points, funnel, cosines = _named(models.grid_points), _named(rows.funnel), _named(rows.cosines)
design_curves, matrix, scatter = _named(designs.curves), _named(designs.matrix), _named(designs.scatter)
diagnostic_dots = _named(diagnostics.dots)
