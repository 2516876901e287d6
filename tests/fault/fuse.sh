#!/usr/bin/env bash
# Tests that a server can make its temporary files on a file system without O_TMPFILE, the flag that
# creates a file without a name.
#
# bindfs provides such a file system through FUSE. This script mounts it in the scratch directory
# $work, and runs the tests of fuse.py with their stores there. It is skipped where FUSE is not
# available.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
need bindfs python3

mkdir below volume
bindfs below volume || skip "no FUSE here"
pass env TMPDIR="$work/volume" "$here/../e2e/lib/run.py" "$here/fuse.py"
finish
