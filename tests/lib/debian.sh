# shellcheck shell=bash
# Defines shell functions for the tests that install a Debian of their own. Source this file; do not
# run it.
#
# bootstrap_debian installs a minimal Debian into a directory, and needs root. `quietly` runs a
# command, and shows the end of its output only if it fails. Both need $work, the directory that
# `scratch` in script.sh creates.
# shellcheck source=tests/lib/script.sh
. "$(dirname "${BASH_SOURCE[0]}")/script.sh"

quietly() { # command...
    "$@" >"$work/log" 2>&1 </dev/null || die "$*: $(tail -n 20 "$work/log")"
}

# MIRROR overrides the Debian mirror that apt uses on this host.
bootstrap_debian() { # suite, directory
    [ "$(id -u)" -eq 0 ] || die 'debootstrap needs root'
    local mirror
    # shellcheck source=/dev/null disable=SC2016 # apt-get expands it
    mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' \
        "Release: $(. /etc/os-release && echo "$VERSION_CODENAME")" 'Component: main' | awk 'NR == 1')}
    echo "debootstrap $1"
    quietly debootstrap --variant=minbase "$1" "$2" ${mirror:+"$mirror"}
}

# Gives a new Debian this host's micromamba, for scripts/toolchain, and the certificate authorities
# that this host has added, which a mirror may need.
lend_micromamba() { # directory
    command -v micromamba >/dev/null || die 'micromamba is not installed; see https://mamba.readthedocs.io'
    cp "$(command -v micromamba)" "$1/usr/bin"
    [ ! -d /usr/local/share/ca-certificates ] || cp -r /usr/local/share/ca-certificates "$1/usr/local/share"
}
