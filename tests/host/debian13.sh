#!/usr/bin/env bash
# Checks that Goblin builds and passes its tests on a fresh Debian 13.
#
#     tests/host/debian13.sh [COMMAND...]
#
# The script installs a minimal Debian into a scratch directory, copies the files that git tracks
# into it, and installs their dependencies with scripts/bootstrap. It then runs `make test`, or
# COMMAND, in a chroot whose network has only loopback. It needs root.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tests/lib/debian.sh
. tests/lib/debian.sh
scratch debian13
root=$work/root
[ $# -gt 0 ] || set -- make test

bootstrap_debian trixie "$root"
lend_micromamba "$root"
mkdir "$root/source"
git ls-files -z | tar -c --null -T - | tar -x -C "$root/source"

# The mounts end with their namespace, so removing the directory cannot reach the host's files.
inside() { # unshare's options, command...
    # shellcheck disable=SC2016 # the inner shell expands them
    unshare "$1" sh -ec '
        mount --bind "$0" "$0"
        for dir in dev proc sys; do mount --rbind /$dir "$0/$dir"; done
        ip link show lo | grep -q UP || ip link set lo up
        exec chroot "$0" env -i -C /source PATH=/usr/sbin:/usr/bin HOME=/root JOBS="${JOBS:-2}" "$@"' \
        "$root" "${@:2}"
}
quietly inside -m scripts/bootstrap test
quietly inside -m scripts/toolchain
inside -mn "$@"
