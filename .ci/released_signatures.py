"""Holds the signatures and traits of the public items against those of the last release. Exits with 1 if one differs.

cargo-semver-checks compares no types, and does not follow a re-export into another crate. This does both. A type is
known by its name alone, so that it may move.
"""

import argparse
import json
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from released_api import INTERNAL_CRATE, Item, Workspace

# What rustdoc says of an item beside its signature.
NOT_SIGNATURE = {"id", "has_body", "impls", "items", "implementations", "variants", "is_const", "const"}
# Code for stable Rust cannot name these.
UNSTABLE_TRAITS = {"Freeze", "UnsafeUnpin"}


def plain(value: Any) -> Any:
    """The JSON without ids and without the paths before names."""
    if isinstance(value, list):
        return [plain(part) for part in value]
    if not isinstance(value, dict):
        return value
    kept = {key: plain(part) for key, part in value.items() if key not in NOT_SIGNATURE}
    if "path" in kept:
        kept["path"] = kept["path"].rsplit("::", 1)[-1]
    if "is_c_variadic" in kept:
        kept["inputs"] = [type for _name, type in kept["inputs"]]
    return kept


def ids(value: Any) -> list[int]:
    """The items that the JSON names."""
    if isinstance(value, dict):
        return ([value["id"]] if "id" in value else []) + ids(list(value.values()))
    return [id for part in value for id in ids(part)] if isinstance(value, list) else []


@cache
def facts(workspace: Workspace, item: Item) -> set[str]:
    """All that a user's code can rely on in this item, without the items below it."""
    ((kind, inner),) = workspace.json_of(item)["inner"].items()
    if kind in ("module", "macro"):
        return set()
    if kind == "variant":
        shape = {} if inner["kind"] == "plain" else inner["kind"]
        fields = shape["struct"]["fields"] if "struct" in shape else shape.get("tuple", [])
        described = [workspace.json_of(Item(item.crate, id)) for id in fields]
        return {json.dumps({field["name"]: plain(field["inner"]) for field in described})}
    if kind not in ("struct", "enum"):
        return {json.dumps({kind: plain(inner)})}
    found = {json.dumps({kind: plain(inner["generics"])})}
    for id in inner["impls"]:
        block = workspace.json_of(Item(item.crate, id))["inner"]["impl"]
        if block["trait"] is None or block["blanket_impl"] or block["is_negative"]:
            continue
        head = {"impl": block["trait"], "for": block["for"]}
        named = (workspace.find(item.crate, id) for id in ids(head))
        is_public = all(workspace.json_of(it)["visibility"] == "public" for it in named if it)
        if is_public and block["trait"]["path"] not in UNSTABLE_TRAITS:
            found.add(json.dumps(plain(head)))
    return found


def items(workspace: Workspace, with_hidden: bool) -> Iterator[tuple[str, Item]]:
    """Each public item under each of its paths."""

    def walk(path: str, parent: Item, ancestors: set[Item]) -> Iterator[tuple[str, Item]]:
        for name, item in workspace.below(parent, with_hidden):
            if item is not None and item not in ancestors:
                yield f"{path}::{name}", item
                yield from walk(f"{path}::{name}", item, ancestors | {item})

    for name, crate in workspace.crates.items():
        if name == INTERNAL_CRATE:
            continue
        root = Item(name, crate["root"])
        yield from walk(name, root, {root})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released", type=Path, help="the folder with rustdoc's JSON of the release")
    parser.add_argument("today", type=Path)
    options = parser.parse_args()
    released, today = (Workspace(list(it.glob("queuebench*.json"))) for it in (options.released, options.today))

    # A field and a method can have the same path.
    kept: dict[str, set[str]] = {}
    for path, item in items(today, with_hidden=True):
        kept.setdefault(path, set()).update(facts(today, item))
    changed: dict[Item, str] = {}
    for path, item in items(released, with_hidden=False):
        if path not in kept:
            changed.setdefault(item, f"{path} is gone")
        elif lost := facts(released, item) - kept[path]:
            changed.setdefault(item, f"{path} no longer has {' or '.join(sorted(lost))}")
    for text in changed.values():
        print(f"error: {text}")
    return 1 if changed else 0


if __name__ == "__main__":
    sys.exit(main())
