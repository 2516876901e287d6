#!/usr/bin/env bash
# A frozen file system stops no event loop, and no change is acknowledged on it: see frozen.py.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/fault/lib.sh
. "$here/lib.sh"
need mkfs.ext4 fsfreeze python3

mounted_file "$work/disk" 512M '' mkfs.ext4 -q -m 0 || { fail "no file system"; finish; }
pass env DISK="$work/disk" "$here/../e2e/lib/run.py" "$here/frozen.py"
finish
