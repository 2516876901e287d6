#!/usr/bin/env bash
# Builds the Containerfile on a base from debootstrap, and runs use.py on the image. It needs root.
# The images stay in build/container, apart from the host's own, so that a second run reuses them.
# MIRROR overrides the Debian mirror that apt uses on this host.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tests/lib/debian.sh
. tests/lib/debian.sh
[ "$(id -u)" -eq 0 ] || { echo 'debootstrap needs root' >&2 && exit 1; }
work=$PWD/build/container
mkdir -p "$work"
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s"\nrunroot = "%s"\n' "$work/images" "$work/run" \
    >"$work/storage.conf"
export CONTAINERS_STORAGE_CONF=$work/storage.conf BUILDAH_ISOLATION=chroot
trap 'buildah rm --all >/dev/null' EXIT

if ! buildah inspect --type image localhost/base >/dev/null 2>&1; then
    # shellcheck disable=SC2016 # apt-get expands it
    mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' \
        'Release: bookworm' 'Component: main' | awk 'NR == 1')}
    base=$(buildah from scratch)
    debootstrap --variant=minbase bookworm "$(buildah mount "$base")" ${mirror:+"$mirror"} \
        >"$work/log" 2>&1 || { tail "$work/log" && exit 1; }
    lend_micromamba "$(buildah mount "$base")"
    buildah commit --quiet "$base" localhost/base
fi
buildah build --format docker --layers --pull-never --build-arg BASE=localhost/base \
    --build-arg MICROMAMBA=localhost/base --build-arg JOBS="${JOBS:-2}" --tag localhost/goblin .

# The image listens on all addresses, so it gets a network with nothing but loopback.
unshare --net sh -c 'ip link set lo up && /usr/bin/python3 -B tests/container/use.py localhost/goblin'
