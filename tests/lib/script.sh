# shellcheck shell=bash
# What test scripts share, beside the helpers of skip.sh. Sourced, not run.
# shellcheck source=tests/lib/skip.sh
. "$(dirname "${BASH_SOURCE[0]}")/skip.sh"

die() { # reason
    echo "FAILED: $*"
    exit 1
}

need_goblin() {
    [ -x "${GOBLIN:-}" ] || die 'GOBLIN must name the program'
}

# Sets `work` to a new directory, which is removed when the script ends.
scratch() { # name, [a command to run before the removal]
    work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-$1.XXXXXX") || exit 1
    before_removal=${2:-}
    trap 'eval "$before_removal"; rm -rf "$work"' EXIT
}

# Waits for the file `ports` in the working directory. Fails if the process ends first.
await_ports() { # process id
    until [ -s ports ]; do
        kill -0 "$1" 2>/dev/null || return 1
        sleep 0.02
    done
}

# Repeats a command until it succeeds. Fails after a minute, which only ends a hung test.
eventually() { # command...
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 0.02
    done
}
