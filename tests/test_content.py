"""A file's text is the same however it was saved and packed."""

import bz2
import gzip
import lzma
from compression import zstd
from pathlib import Path

import pytest

from refinery.data.content import text_of
from refinery.data.files import read_path
from refinery.errors import UserError

SAID = {
    "cp1252": "Wie heißt der höchste Berg Österreichs?\nDer Großglockner\n",
    "cp1250": "Jaké je hlavní město?\nPraha, krásné město ležící na řece\n",
    "cp1251": "Какой город столица?\nМосква\n",
    "cp932": "日本の首都は?\n東京です。表示\n",
    "gb18030": "中国的首都是哪里?\n北京是中国的首都\n",
    "cp949": "한국의 수도는?\n서울입니다\n",
    "big5": "臺灣的首都是哪裡?\n臺北市\n",
}


@pytest.mark.parametrize("page", SAID)
def test_a_code_page_is_refused_at_its_first_letter(tmp_path: Path, page: str) -> None:
    file = tmp_path / "a.csv"
    file.write_bytes(f"question\n{SAID[page]}".encode(page))
    with pytest.raises(UserError, match=r"a\.csv:2: not UTF-8; save the file again .*CSV UTF-8"):
        list(read_path(file))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("pack", [bytes, gzip.compress, bz2.compress, lzma.compress, zstd.compress])
def test_unicode_packed_and_plain(tmp_path: Path, encoding: str, pack) -> None:
    text = '{"a": "ß表🙂"}\n'
    file = tmp_path / "a.json"
    file.write_bytes(pack(text.replace("\n", "\r\n").encode(encoding)))
    assert text_of(file) == text


def test_what_is_no_text_is_said(tmp_path: Path) -> None:
    file = tmp_path / "a.jsonl"
    for data, message in {
        b"version https://git-lfs.github.com/spec/v1\noid sha256:4d7a\nsize 12\n": "a Git LFS pointer.*git lfs pull",
        b"<!DOCTYPE html><title>x</title>": "a web page, not data",
        gzip.compress(b"abc" * 1000)[:30]: "cannot be read",
        "städte\nund größere Straßen\nna\xefve".encode().replace("ï".encode(), b"\xef"): "a.jsonl:3: not UTF-8",
    }.items():
        file.write_bytes(data)
        with pytest.raises(UserError, match=message):
            text_of(file)
