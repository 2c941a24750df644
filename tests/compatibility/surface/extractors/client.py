"""The public items of `ottla-client`, with their signatures but without the names of arguments.

The list follows each `pub use` of `lib.rs` to its definition, also into other crates. A type alias or a renaming
re-export implies the entries of its target under its own name.
"""

import itertools
import re
from collections.abc import Iterator
from pathlib import Path

from . import Surface
from .rust_items import Item, closing, items, members, split, text, tokens

KINDS = ("fn", "struct", "enum", "trait", "type", "const", "static", "mod", "use")


def extract(root: Path) -> Surface:
    exported = _Exports(root)
    exported.add_module(root / "broker/client/src/lib.rs", "")
    surface = Surface(exported.entries)
    for entry in surface.entries:
        # A constant can stand in for a renamed variant without fields, also in patterns.
        surface.implied.add(entry.replace(": const Self", ": variant") if entry.endswith("Self") else entry)
        words = [[word, *exported.aliases.get(word, [])] for word in re.split(r"(\w+)", entry)]
        surface.implied |= {"".join(spelling) for spelling in itertools.product(*words)}
    return surface


class _Exports:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.entries: set[str] = set()
        # The other names of each type.
        self.aliases: dict[str, list[str]] = {}
        self.crates: dict[str, list[tuple[Path, Item]]] = {}

    def add_module(self, file: Path, prefix: str, body: list[str] | None = None) -> None:
        for item in items(tokens(file.read_text()) if body is None else body):
            if not item.is_public:
                continue
            kind, name = _declared(item)
            if kind == "use":
                for path, public_name in _imports(item.head[2:]):
                    self.add_import(path, prefix, public_name)
            elif kind == "mod":
                self.entries.add(f"{prefix}{name}: mod")
                files = [file] if item.body is not None else [file.parent / f"{name}.rs", file.parent / name / "mod.rs"]
                self.add_module(next(filter(Path.exists, files)), f"{prefix}{name}::", item.body)
            else:
                self.add_item("client", item, prefix)

    def add_import(self, path: list[str], prefix: str, public_name: str) -> None:
        *modules, name = path
        crate = modules.pop(0).removeprefix("ottla_") if modules[0].startswith("ottla_") else "client"
        found = [(file, item) for file, item in self.crate(crate) if item.is_public and _declared(item)[1] == name]
        if len(found) > 1:
            found = [(file, item) for file, item in found if set(modules) <= set(file.with_suffix("").parts)]
        if not found and crate != "types":
            return self.add_import(["ottla_types", name], prefix, public_name)
        assert len(found) == 1, f"{'::'.join(path)} has {len(found)} definitions"
        if public_name != name:
            self.entries.add(f"{prefix}{public_name}: alias")
            self.aliases.setdefault(name, []).append(public_name)
        return self.add_item(crate, found[0][1], prefix)

    def add_item(self, crate: str, item: Item, prefix: str) -> None:
        kind, name = _declared(item)
        if kind == "type" and len(item.head) == len(["pub", "type", name, "=", "Target"]):
            self.entries.add(f"{prefix}{name}: alias")
            self.aliases.setdefault(item.head[-1], []).append(name)
        elif kind in ("struct", "enum", "trait"):
            blocks = [block for _, block in self.crate(crate) if block.head[0] == "impl"]
            entries = [*_type(item), *(entry for block in blocks for entry in _implementation(block, name))]
            self.entries |= {f"{prefix}{name}{entry}" for entry in entries}
        else:
            self.entries |= {prefix + entry for entry in _signatures(item)}

    def crate(self, name: str) -> list[tuple[Path, Item]]:
        if name not in self.crates:
            source = self.root / "broker" / name / "src"
            files = [file for file in sorted(source.rglob("*.rs")) if "tests" not in str(file.relative_to(source))]
            self.crates[name] = [
                (file.relative_to(source), item) for file in files for item in items(tokens(file.read_text()))
            ]
        return self.crates[name]


def _declared(item: Item) -> tuple[str, str]:
    """The kind and the name of an item."""
    start = item.head[: item.head.index("(")] if "(" in item.head else item.head
    kind = next(kind for kind in KINDS if kind in start)
    return kind, "" if kind == "use" else item.head[item.head.index(kind) + 1]


def _imports(tree: list[str]) -> Iterator[tuple[list[str], str]]:
    """The path and the public name of each leaf of a `use` tree."""
    assert "*" not in tree, f"re-export items by name: {text(tree)}"
    if "{" in tree:
        start = tree.index("{")
        for branch in split(tree[start + 1 : -1]):
            yield from _imports(tree[:start] + branch)
    else:
        path = tree[:-2] if "as" in tree else tree
        yield [part for part in path if part not in ("::", "crate", "self")], tree[-1]


def _signatures(item: Item) -> Iterator[str]:
    kind, name = _declared(item)
    rest = item.head[item.head.index(kind) + 2 :]
    if kind != "fn":
        value = rest.index("=") if kind != "type" and "=" in rest else len(rest)
        yield f"{name}: {kind} {text(rest[1:value])}"
        return
    start = closing(rest, 0) + 1 if rest[0] == "<" else 0
    end = closing(rest, start)
    types = [
        text(argument[argument.index(":") + 1 :] if ":" in argument else argument).removeprefix("mut ")
        for argument in split(rest[start + 1 : end])
    ]
    qualifiers = item.head[: item.head.index("fn")]
    keywords = " ".join([*(word for word in qualifiers if word in ("async", "unsafe")), "fn"])
    yield f"{name}: {keywords}{text(rest[:start])}({', '.join(types)}) {text(rest[end + 1 :])}".strip()
    if "const" in qualifiers:
        yield f"{name}: const fn"


def _type(item: Item) -> Iterator[str]:
    kind, _ = _declared(item)
    rest = item.head[3:]
    generics = rest[: closing(rest, 0) + 1] if rest[:1] == ["<"] else []
    yield f": {kind}{text(generics)}"
    for attribute in item.attributes:
        if attribute.startswith("derive("):
            yield from (f": impl {name.split('::')[-1]}" for name in attribute[len("derive(") : -1].split(", "))
    if kind == "trait":
        yield from (f"::{entry}" for member in items(item.body or []) for entry in _signatures(member))
    elif kind == "enum":
        for variant in members(item.body or []):
            name, *fields = variant.head
            shape = "{}" if variant.body is not None else text(fields) if fields[:1] == ["("] else ""
            yield f"::{name}: variant{shape}"
            yield from (f"::{name}.{text(field.head)}" for field in members(variant.body or []))
    elif item.body is not None:
        yield from (f".{text(field.head[1:])}" for field in members(item.body) if field.is_public)
    else:
        fields_by_index = enumerate(members(rest[len(generics) + 1 : -1]))
        yield from (f".{index}: {text(field.head[1:])}" for index, field in fields_by_index if field.is_public)


def _implementation(block: Item, name: str) -> Iterator[str]:
    """The entries that an `impl` block adds to the type `name`."""
    head = block.head[closing(block.head, 1) + 1 :] if block.head[1] == "<" else block.head[1:]
    trait, target = (head[: head.index("for")], head[head.index("for") + 1 :]) if "for" in head else ([], head)
    if target[0] != name:
        return
    if trait:
        yield f": impl {re.sub(r'^([a-z_]+::)+', '', text(trait))}"
    for member in items(block.body or []):
        if member.is_public or (trait and member.head[0] == "type"):
            yield from (f"::{entry}" for entry in _signatures(member))
