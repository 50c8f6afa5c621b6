"""Copies the ready specs into the wheel, where `refinery init` finds them (pyproject.toml names this command)."""

from pathlib import Path

from setuptools.command.build_py import build_py

HERE = Path(__file__).parent
KINDS = ("*.yaml", "*.jsonl", "refinery.schema.json")


class BuildPy(build_py):  # type: ignore[misc]
    def run(self) -> None:
        super().run()
        if not self.editable_mode:
            folder = Path(self.build_lib, "refinery", "starters")
            folder.mkdir(parents=True, exist_ok=True)
            for file in self._ready():
                self.copy_file(str(file), str(folder / file.name))

    def get_source_files(self) -> list[str]:
        """What goes into a source archive, from which a wheel can be built as well."""
        root = HERE.parent
        return [
            *super().get_source_files(),
            *(str(each.relative_to(root)) for each in (Path(__file__), *self._ready())),
        ]

    def _ready(self) -> list[Path]:
        """No subfolders: samples of public data may have been drawn there."""
        return sorted(file for kind in KINDS for file in HERE.glob(kind))
