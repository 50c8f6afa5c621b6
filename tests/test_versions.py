"""The install command in messages, for each origin that PEP 610 describes."""

import shlex

import pytest

from refinery import versions

GIT = {"url": "https://example.org/team/refinery.git", "vcs_info": {"vcs": "git", "commit_id": "abc123"}}


@pytest.mark.parametrize(
    ("origin", "arguments"),
    [
        ({"url": "file:///src/my%20tools", "dir_info": {"editable": True}}, ["-e", "/src/my tools[train]"]),
        ({"url": "file:///src/%24%28x%29", "dir_info": {}}, ["/src/$(x)[train]"]),
        ({"url": "file:///dist/a.whl", "archive_info": {}}, ["/dist/a.whl[train]"]),
        ({"url": "https://example.org/a.whl", "archive_info": {}}, ["refinery-llm[train] @ https://example.org/a.whl"]),
        (GIT, ["refinery-llm[train] @ git+https://example.org/team/refinery.git@abc123"]),
        ({}, [".[train]", "in", "the", "folder", "of", "Refinery"]),
    ],
)
def test_install_command_names_the_origin_of_this_copy(monkeypatch, origin, arguments) -> None:
    monkeypatch.setattr(versions, "_read_origin", lambda: origin)
    command = versions.install_command("train")
    assert shlex.split(command) == ["pip", "install", *arguments]
    assert "$" not in command or command.endswith("'")
