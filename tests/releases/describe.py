#!/usr/bin/python3
"""Prints all that a store holds, one object a line: describe.py GOBLIN DIR[,DIR...]"""
import hashlib
import json
import subprocess
import sys

FIELDS = ("key", "size", "version", "flags", "expires_ms")


def main(goblin: str, dirs: str) -> None:
    def run(verb: str, *arguments: str) -> bytes:
        return subprocess.check_output([goblin, verb, dirs, *arguments])

    for line in run("ls", "--json").splitlines():
        info = json.loads(line)
        value = hashlib.sha256(run("get", info["key"])).hexdigest()
        meta = run("get", info["key"], "--meta") if info["metadata"] > 0 else b""
        print(*(info[field] for field in FIELDS), value, meta.hex())


if __name__ == "__main__":
    main(*sys.argv[1:])
