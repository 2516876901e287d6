# shellcheck shell=bash
# Runs a program below tests/e2e/cluster in a scratch directory, with the modules of rig/,
# tests/e2e/lib and tests/e2e/redis on its path. To be sourced.
# shellcheck source=tests/lib/script.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../lib/script.sh"
need_goblin
[ -x /usr/bin/python3 ] || skip 'there is no /usr/bin/python3'
programs=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
export PYTHONPATH=$programs/rig:$programs/../lib:$programs/../redis${PYTHONPATH:+:$PYTHONPATH}
group=
launcher=() # a command that the program is run under
end_group() { [ -z "$group" ] || kill -KILL -- "-$group" 2>/dev/null; }
scratch cluster end_group

# If the probe succeeds in new namespaces, the program will run in new ones too. Otherwise fails.
isolate() { # unshare's options as one word, the probe...
    launcher=(unshare "$1")
    [ "$(id -u)" -eq 0 ] || launcher+=(--map-root-user)
    "${launcher[@]}" "${@:2}" && return
    launcher=()
    return 1
}

# Makes the Python modules of these .proto files, or skips the test.
need_grpc() { # files of src/rpc...
    /usr/bin/python3 -c 'import grpc, google.protobuf' || skip 'there is no python3-grpcio'
    protoc -I"$programs/../../../src/rpc" --python_out="$work" "$@" || exit 1
    PYTHONPATH=$work:$PYTHONPATH
}

# The program gets a process group of its own, so that what a failure leaves running ends with it.
run_cluster_test() { # FOLDER/PROGRAM, its arguments...
    local program=$1 status
    shift
    setsid "${launcher[@]}" /usr/bin/python3 -B "$programs/$program" "$GOBLIN" "$work" "$@" &
    group=$!
    wait "$group"
    status=$?
    # These tests expect nodes to die, so one that a sanitizer has stopped could go unnoticed.
    if grep -rhE -A 80 --include='*.log' '^(==[0-9]+==)?(ERROR|WARNING): [A-Za-z]+Sanitizer|: runtime error: ' "$work"; then
        return 1
    fi
    [ "$status" -eq 0 ] || find "$work" -name '*.log' -exec tail -v -n 25 {} +
    return "$status"
}
