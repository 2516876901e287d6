#!/usr/bin/env python3
"""Holds the public structs and enums of two ABI dumps against the rules of <goblin/version.h>:
layouts.py OLD.xml NEW.xml

abidiff can only be told to ignore a struct that has grown, whatever else happened to it."""
import sys
from typing import Iterator
from xml.etree import ElementTree

FIXED = {"goblin_slice", "goblin_buffer", "goblin_error", "goblin_stats_field"}


class Abi:
    def __init__(self, path: str) -> None:
        self.root = ElementTree.parse(path).getroot()
        self.types = {node.get("id"): node for node in self.root.iter() if node.get("id")}

    def public(self, tag: str) -> dict[str, ElementTree.Element]:
        return {node.attrib["name"]: node for node in self.root.iter(tag)
                if node.attrib["name"].startswith("goblin_") and len(node) > 0}

    def bits(self, type_id: str) -> int:
        node = self.types[type_id]
        if "size-in-bits" in node.attrib:
            return int(node.attrib["size-in-bits"])
        return self.bits(node.get("type-id") or node[0].attrib["type-id"])

    def fields(self, struct: ElementTree.Element) -> list[tuple[str, int, int]]:
        """Name, offset and size, in bits."""
        return [(member[0].attrib["name"], int(member.attrib["layout-offset-in-bits"]),
                 self.bits(member[0].attrib["type-id"])) for member in struct.iter("data-member")]


def struct_breaks(name: str, old: Abi, new: Abi) -> Iterator[str]:
    before, after = old.public("class-decl")[name], new.public("class-decl").get(name)
    if after is None:
        yield "it is gone"
        return
    kept, fields = old.fields(before), new.fields(after)
    if name == "goblin_eviction":
        # The library arranges it for each caller's size of goblin_info: only the order counts.
        if [field[0] for field in fields[:len(kept)]] != [field[0] for field in kept]:
            yield "a field has moved"
        return
    if fields[:len(kept)] != kept:
        yield "a field has moved or changed"
        return
    if name in FIXED and fields != kept:
        yield "it may not grow"
    end = int(before.attrib["size-in-bits"])
    for field, offset, bits in fields[len(kept):]:
        # Callers do not zero padding. Explicit reserved fields fill it instead.
        if offset < end and not field.startswith("reserved"):
            yield f"{field} is in the padding of the old struct"
        elif offset > end:
            yield f"there is padding before {field}"
        end = max(end, offset + bits)
    if end != int(after.attrib["size-in-bits"]):
        yield "there is padding at its end"


def enum_values(abi: Abi) -> set[tuple[str, str]]:
    return {(value.attrib["name"], value.attrib["value"])
            for enum in abi.public("enum-decl").values() for value in enum.iter("enumerator")}


def main(old_path: str, new_path: str) -> int:
    old, new = Abi(old_path), Abi(new_path)
    structs = old.public("class-decl")
    breaks = [f"struct {name}: {why}" for name in structs for why in struct_breaks(name, old, new)]
    breaks += [f"{name} is no longer {value}" for name, value in enum_values(old) - enum_values(new)]
    print(*breaks, f"{len(structs)} structs compared", sep="\n")
    return 1 if breaks or not structs else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
