#!/usr/bin/env bash
# The helpers that the test scripts share can fail.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

# A server that exits with the status given as its last argument.
cat >"$root/goblin" <<'END'
#!/usr/bin/env bash
trap 'exit "${*: -1}"' TERM
echo 'http 127.0.0.1:1' >ports
while sleep 0.05; do :; done
END
chmod +x "$root/goblin"
http() { # script
    GOBLIN=$root/goblin TMPDIR=$root bash -c ". '$house/tests/e2e/lib_http.sh'; $1; finish"
}
passes 'two servers that exit with 0' http 'serve 0; serve 0'
refuses 'a first server that exits with 3' 'the server ended with 3' http 'serve 3; serve 0'
refuses 'a response that is cut off' 'FAILED: curl' \
    http 'curl() { printf 200; return 18; }; expect 200 url'
refuses 'the body of the previous response' 'differ' \
    http 'echo old | tee body >old; curl() { printf 304; }; expect 304 url; same body old'
passes 'a skip does not hide a failure' test "$(http 'fail one; skip two' >/dev/null; echo $?)" = 1

fault() { # script
    FAULT_INSIDE=1 FAULT_ON_DISK=1 FAULT_WORK=$(mktemp -d -p "$root") \
        bash -c ". '$house/tests/fault/lib.sh'; answer='open rc=0 ms=70'; $1; finish"
}
passes 'a field within its bound' fault 'holds rc -lt 1'
refuses 'an upper bound on an absent field' 'has no field bytes' fault 'holds bytes -lt 1'
# shellcheck disable=SC2016 # the inner shell expands it
refuses 'an absent field read in a subshell' 'has no field bytes' fault 'got=$(field bytes)'
passes 'a slow operation' fault 'GOBLIN_TIME_BOUNDS= took_under ms 50'
refuses 'a slow operation when time bounds apply' 'ms must be' \
    fault 'GOBLIN_TIME_BOUNDS=1 took_under ms 50'
