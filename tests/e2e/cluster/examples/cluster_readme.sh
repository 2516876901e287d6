#!/usr/bin/env bash
# Runs the README's server and cluster examples. tests/e2e/packaging/install.sh runs its C example.
# The name begins with "cluster" so that a build without cluster support leaves it out.
set -euo pipefail
# shellcheck source=tests/lib/script.sh
. "$(dirname "$0")/../../../lib/script.sh"
pid=
stop() {
    if [ -n "$pid" ]; then
        kill "$pid" 2>/dev/null && wait "$pid"
    fi
    pid=
}
scratch readme-test 'stop || true'
cd "$work"
PATH=$(dirname "$GOBLIN"):$PATH

example() { # heading, number of the shell block below it
    awk -v section="$1" -v wanted="$2" '
        /^##? / { inside = $0 == section }
        /^```$/ { printing = 0 }
        printing { print }
        inside && /^```sh$/ { printing = ++count == wanted }' "$GOBLIN_SOURCE/README.md"
}

start() { # a command that writes the file `ports` when it is ready
    rm -f ports
    bash -c "exec $1" >log 2>&1 &
    pid=$!
    await_ports "$pid" || die "$1: $(cat log)"
}

prints_hello() { # commands, [retries after a 503, which an election can cause]
    local got retries=${2:-0}
    until got=$(bash -eo pipefail -c "$1" 2>errors); do
        { grep -q 'returned 503' errors && ((retries-- > 0)); } || die "'$1': $(cat errors)"
    done
    [ "$got" = hello ] || { echo "FAILED: '$1' printed '$got'" && exit 1; }
}

# The example's fixed ports may be in use, so the system chooses them.
start "$(example '# Goblin' 1 | sed -E 's/:(8080|6380)/:0/g; s|~/.local/bin/||') --port-file ports"
chosen="s/8080/$(sed -n 's/^http .*://p' ports)/; s/6380/$(sed -n 's/^redis .*://p' ports)/"
if have redis-cli "the README's first client"; then
    prints_hello "{ $(example '# Goblin' 2 | sed "$chosen")
        } | grep -vx OK"
fi
prints_hello "$(example '## Server' 1 | sed "$chosen")"
stop

start "$(example '## Cluster' 1)"
prints_hello "$(example '## Cluster' 2)" 10
stop
