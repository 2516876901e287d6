#!/usr/bin/env bash
# The archive of `make dist` in an empty chroot: see dist.py. ARCHIVE names one; by default, this
# build is packed.
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=tests/lib/script.sh
. "$here/../../lib/script.sh"
unshare --net --mount true 2>/dev/null || skip 'a chroot and a network namespace need root'
scratch dist
archive=${ARCHIVE:-$("$GOBLIN_SOURCE/scripts/build-dist" "$GOBLIN_BUILD" "$work")}
unshare --net --mount sh -c 'ip link set lo up && exec "$@"' - \
    /usr/bin/python3 -B "$here/dist.py" "$archive" "$work"
