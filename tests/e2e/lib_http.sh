# For the tests of HTTP: a server of one's own, and questions to it. To be sourced; sets work, leaves
# the caller in it, and ends the server with the script.
# shellcheck source=tests/lib/skip.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/skip.sh"
work=$(mktemp -d "${TMPDIR:-/var/tmp}/goblin-http.XXXXXX")
server=
failures=0
checks=0

# Every server must exit with 0, not only the last one of a test.
end_server() {
    if [ -n "$server" ]; then
        kill "$server" 2>/dev/null
        wait "$server" || fail "the server ended with $?: $(cat server.log)"
        server=
    fi
}
trap 'end_server; rm -rf "$work"' EXIT
cd "$work" || exit 1
[ -x "${GOBLIN:-}" ] || { echo "GOBLIN must name the program" >&2; exit 1; }

need() { # tool: the whole test is about it
    command -v "$1" >/dev/null || skip "$1 is not installed"
}

fail() {
    failures=$((failures + 1))
    echo "FAILED: $*"
}

# Starts the server and waits until it listens; http and https are its addresses.
serve() { # options...
    end_server
    rm -f ports
    "$GOBLIN" serve --quiet --store store --store-size 256M --memory 64M --http 127.0.0.1:0 \
        --port-file ports "$@" >server.log 2>&1 &
    server=$!
    for _ in $(seq 1200); do
        [ -s ports ] && break
        kill -0 "$server" 2>/dev/null || break
        sleep 0.05
    done
    [ -s ports ] || { echo "the server did not start: $(cat server.log)"; exit 1; }
    http=$(sed -n '1s/^http //p' ports)
    https=$(sed -n '2s/^http //p' ports)
}

ask() { # curl's arguments...; head and body are what came, code its status
    checks=$((checks + 1))
    : >head # so that no check passes on the previous response
    : >body
    code=$(curl -sS -m 60 -D head -o body -w '%{http_code}' "$@" 2>curl.err)
    curl_status=$?
}

# Asks and looks at the status.
expect() { # status, curl's arguments...
    local status=$1
    shift
    ask "$@"
    [ "$code" = "$status" ] || fail "curl $*: $code, not $status: $(cat curl.err)"
    # A server that refuses a request may close the connection before the upload ends, and
    # status 000 expects no response at all.
    [ "$curl_status" -eq 0 ] || [[ $status != [123]* ]] || fail "curl $*: $(cat curl.err)"
}

field() { # name: its value in the last answer
    sed -n "s/^$1: \(.*\)\r\$/\1/Ip" head
}

has() { # name, value
    checks=$((checks + 1))
    [ "$(field "$1")" = "$2" ] || fail "$1 is '$(field "$1")', not '$2'"
}

same() { # file, file
    checks=$((checks + 1))
    cmp -- "$1" "$2" || fail "$1 and $2 differ"
}

finish() {
    end_server
    echo "$checks checks, $failures failed"
    [ "$failures" -eq 0 ]
}
