"""Splits Rust source into items, far enough to read their signatures. Macros are not expanded."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

_TOKEN = re.compile(
    r"""//[^\n]*|/\*.*?\*/|(b?r(\#*)".*?"\2|"(?:\\.|[^"\\])*"|'(?:\\.[^']*|[^'\\])'|'?\w+|::|->|=>|\S)""", re.DOTALL
)
_CLOSERS = {"(": ")", "[": "]", "{": "}"}


@dataclass
class Item:
    """A declaration, field or variant."""

    attributes: list[str]
    # The tokens before the body or the final semicolon.
    head: list[str]
    # The tokens between the braces, if there are any.
    body: list[str] | None

    @property
    def is_public(self) -> bool:
        return self.head[0] == "pub" and self.head[1] != "("


def tokens(source: str) -> list[str]:
    return [match[1] for match in _TOKEN.finditer(source) if match[1]]


def text(parts: list[str]) -> str:
    """Joins tokens with the spacing of rustfmt on one line, and without trailing commas."""
    joined = re.sub(r" ?, ?([)>}]|$)", r" \1", " ".join(parts))
    joined = re.sub(r" ?(::|\.) ?", r"\1", joined)
    joined = re.sub(r" ([,;:)\]>])|([(\[<&?]) ", r"\1\2", joined)
    return re.sub(r"(?<=[\w>])(?<!->)(?<!mut) ([(<])", r"\1", joined).strip()


def closing(parts: list[str], start: int) -> int:
    """The index of the bracket that closes the one at `start`."""
    opener, depth = parts[start], 0
    closer = _CLOSERS.get(opener, ">")
    for index in range(start, len(parts)):
        depth += (parts[index] == opener) - (parts[index] == closer)
        if depth == 0:
            return index
    raise ValueError(f"unbalanced {opener} in {text(parts[start : start + 20])}")


def split(parts: list[str]) -> Iterator[list[str]]:
    """Splits at the commas outside of all brackets."""
    start = index = 0
    while index < len(parts):
        if parts[index] in _CLOSERS or parts[index] == "<":
            index = closing(parts, index)
        elif parts[index] == ",":
            yield parts[start:index]
            start = index + 1
        index += 1
    if parts[start:]:
        yield parts[start:]


def items(parts: list[str]) -> Iterator[Item]:
    """The items of a file or a block, without those that exist only in tests."""
    attributes: list[str] = []
    start = index = 0
    while index < len(parts):
        token = parts[index]
        if token == "#" and index == start:
            opening = parts.index("[", index)
            index = closing(parts, opening)
            attributes.append(text(parts[opening + 1 : index]))
            start = index + 1
        elif token == ";" or (token == "{" and not _ends_at_semicolon(parts[start:index])):
            end = closing(parts, index) if token == "{" else index
            if "cfg(test)" not in attributes and index > start:
                yield Item(attributes, parts[start:index], parts[index + 1 : end] if token == "{" else None)
            attributes, index, start = [], end, end + 1
        elif token in _CLOSERS:
            index = closing(parts, index)
        index += 1


def members(parts: list[str]) -> list[Item]:
    """The fields of a struct or the variants of an enum."""
    return [item for member in split(parts) for item in items([*member, ";"])]


def _ends_at_semicolon(head: list[str]) -> bool:
    return not {"fn", "impl"} & set(head) and bool({"use", "="} & set(head))
