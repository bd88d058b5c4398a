"""Holds the public names in rustdoc's JSON against the list of the last release. Exits with 1 if one is gone.

A line of the list is a path and the names below it. `{a,b}` stands for all fields of a struct that users can build, or
for all variants of an exhaustive enum. So a new field or variant there is a loss too.
"""

import argparse
import json
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]

# It may change at any time, except for the items that other crates export.
INTERNAL_CRATE = "queuebench_model"


@dataclass(frozen=True)
class Item:
    """An item, with the crate whose JSON describes it."""

    crate: str
    id: int


class Workspace:
    """The JSON of all our crates, which re-export each other's items."""

    def __init__(self, files: list[Path]) -> None:
        self.crates: dict[str, Json] = {file.stem: json.loads(file.read_text()) for file in sorted(files)}
        self.by_path = {
            (*entry["path"], entry["kind"]): Item(name, int(id))
            for name, crate in self.crates.items()
            for id, entry in crate["paths"].items()
            if entry["crate_id"] == 0 and id in crate["index"]
        }

    def json_of(self, item: Item) -> Json:
        described: Json = self.crates[item.crate]["index"][str(item.id)]
        return described

    def find(self, crate: str, id: int | None) -> Item | None:
        """The item that a crate knows by this id, unless it belongs to a dependency."""
        if id is not None and str(id) in self.crates[crate]["index"]:
            return Item(crate, id)
        entry = self.crates[crate]["paths"].get(str(id))
        return self.by_path.get((*entry["path"], entry["kind"])) if entry else None

    def below(self, parent: Item, with_hidden: bool) -> Iterator[tuple[str, Item | None]]:
        """The public names that can follow the parent's path."""
        ((kind, inner),) = self.json_of(parent)["inner"].items()
        if kind == "type_alias" and "resolved_path" in inner["type"]:
            if aliased := self.find(parent.crate, inner["type"]["resolved_path"]["id"]):
                yield from self.below(aliased, with_hidden)
            return
        if kind not in ("module", "trait", "struct", "enum", "impl"):
            return
        for id in inner.get("items", []) + inner.get("impls", []) + parts(kind, inner):
            item = self.find(parent.crate, id)
            if item is None:
                continue
            child = self.json_of(item)
            # Variants, impl blocks and the items of a trait have the default.
            if child["visibility"] not in ("public", "default"):
                continue
            if not with_hidden and "doc(hidden)" in str(child["attrs"]):
                continue
            if use := child["inner"].get("use"):
                target = self.find(parent.crate, use["id"])
                if not use["is_glob"]:
                    is_hidden = target and "doc(hidden)" in str(self.json_of(target)["attrs"])
                    if with_hidden or not is_hidden:
                        yield use["name"], target
                elif target:
                    yield from self.below(target, with_hidden)
            elif block := child["inner"].get("impl"):
                if block["trait"] is None:
                    yield from self.below(item, with_hidden)
            elif not child["inner"].get("module", {}).get("is_stripped"):
                yield child["name"], item
        if is_closed(self.json_of(parent)):
            names = sorted(self.json_of(Item(parent.crate, id))["name"] for id in parts(kind, inner))
            yield "{" + ",".join(names) + "}", None

    def names(self, for_list: bool) -> dict[str, set[str]]:
        """The names below each path. The list leaves out hidden items, and has each type under one path only."""
        found: dict[str, set[str]] = defaultdict(set)
        listed: set[Item] = set()

        def walk(path: str, parent: Item, ancestors: set[Item]) -> None:
            listed.add(parent)
            for name, item in self.below(parent, with_hidden=not for_list):
                found[path].add(name)
                if item is None or item in ancestors:
                    continue
                if not for_list or item not in listed or "module" in self.json_of(item)["inner"]:
                    walk(f"{path}::{name}", item, ancestors | {item})

        for name, crate in self.crates.items():
            if for_list and name == INTERNAL_CRATE:
                continue
            root = Item(name, crate["root"])
            walk(name, root, {root})
        return found


def parts(kind: str, inner: Json) -> list[int]:
    """The public fields of a struct, or the variants of an enum."""
    if kind == "enum":
        return list(inner["variants"])
    if kind == "struct" and inner["kind"] != "unit":
        fields = inner["kind"]["tuple"] if "tuple" in inner["kind"] else inner["kind"]["plain"]["fields"]
        return [field for field in fields if field is not None]
    return []


def is_closed(item: Json) -> bool:
    """Whether a user's code may name all fields or variants, and so breaks when there is one more."""
    if "non_exhaustive" in str(item["attrs"]):
        return False
    if struct := item["inner"].get("struct"):
        shape = struct["kind"]
        if shape == "unit":
            return True
        return None not in shape["tuple"] if "tuple" in shape else not shape["plain"]["has_stripped_fields"]
    return "enum" in item["inner"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="write the list instead of checking it")
    parser.add_argument("list", type=Path)
    parser.add_argument("json", type=Path, nargs="+")
    options = parser.parse_args()
    today = Workspace(options.json).names(for_list=options.write)

    if options.write:
        lines = []
        for path, names in sorted(today.items()):
            in_braces = {part for name in names if name.startswith("{") for part in name.strip("{}").split(",")}
            lines.append(" ".join([path, *sorted(names - in_braces)]) + "\n")
        options.list.write_text("".join(lines))
        return 0

    gone = []
    for line in options.list.read_text().splitlines():
        path, *released = line.split()
        gone += [f"{path}::{name}" for name in released if name not in today[path]]
    for name in gone:
        print(f"error: {name} was released, and is gone or has changed")
    return 1 if gone else 0


if __name__ == "__main__":
    sys.exit(main())
