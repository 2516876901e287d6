#!/usr/bin/env bash
# Checks the Debian packages with lintian, then boots a clean Debian without backports or a network
# and runs inside.sh there: tests/deb/run.sh DIRECTORY_OF_THE_PACKAGES
# It needs root. MIRROR overrides the Debian mirror that apt uses on this host.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
packages=$(cd "${1:?usage: tests/deb/run.sh DIRECTORY_OF_THE_PACKAGES}" && pwd)
[ "$(id -u)" -eq 0 ] || { echo 'debootstrap and systemd-nspawn need root' >&2 && exit 1; }

# The suppressed tag is about uploads to the Debian archive.
lintian --allow-root --fail-on error,warning --suppress-tags initial-upload-closes-no-bugs \
    "$packages"/*.changes

# shellcheck source=/dev/null
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
# shellcheck disable=SC2016 # apt-get expands it
mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' \
    "Release: $suite" 'Component: main' | awk 'NR == 1')}
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-deb.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
root=$work/root
echo "debootstrap $suite"
debootstrap --variant=minbase --include=systemd-sysv "$suite" "$root" "$mirror" >"$work/log" 2>&1 ||
    { tail "$work/log" && exit 1; }

mkdir -p "$root/test/next"
cp "$packages"/goblin_*.deb "$packages"/libgoblin{0,-client0,-dev}_*.deb "$here/inside.sh" "$root/test"
awk '/^```$/ { printing = 0 } printing; /^```c$/ { printing = 1 }' "$here/../../README.md" \
    >"$root/test/hello.c"

# The same programs under a higher version, to upgrade to.
dpkg-deb --raw-extract "$packages"/goblin_*.deb "$work/next"
sed -i 's/^Version: .*/&+next/' "$work/next/DEBIAN/control"
dpkg-deb -Znone --build "$work/next" "$root/test/next" >/dev/null

# Only downloaded: inside.sh installs each package with nothing but what it depends on.
echo 'APT::Install-Recommends "false";' >"$root/etc/apt/apt.conf.d/no-recommends"
chroot "$root" sh -c 'apt-get -qq update &&
    apt-get -qq -y --download-only install /test/*.deb gcc libc6-dev pkg-config cmake make'

cat >"$root/etc/systemd/system/inside.service" <<'END'
[Unit]
After=multi-user.target
Wants=multi-user.target
SuccessAction=exit
FailureAction=exit

[Service]
Type=oneshot
ExecStart=/bin/bash /test/inside.sh
StandardOutput=file:/test/log
END
options=(--quiet --register=no --link-journal=no --private-network --console=pipe
    --system-call-filter='io_uring_setup io_uring_enter io_uring_register')
[ -d /run/systemd/system ] || options+=(--keep-unit) # there is no systemd to ask for a scope
timeout 900 systemd-nspawn "${options[@]}" --directory "$root" --boot -- --unit=inside.service \
    </dev/null >"$work/log" 2>&1 || true
cat "$root/test/log" || tail -n 30 "$work/log"
[ "$(tail -n 1 "$root/test/log")" = 'all checks passed' ]
