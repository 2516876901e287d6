#!/usr/bin/env bash
# A file system without O_TMPFILE: see fuse.py.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
need bindfs python3

mkdir below volume
bindfs below volume || skip "no FUSE here"
pass env TMPDIR="$work/volume" "$here/../e2e/lib/run.py" "$here/fuse.py"
finish
