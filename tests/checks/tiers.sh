#!/usr/bin/env bash
# Every test is in one of the two tiers that CI runs, every line of tests/tiers.txt names a test, and
# scripts/tests-of finds the tests of a part of the tree.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

# A copy, so that the run of ctest that this test belongs to keeps its own files.
fresh build
cp "$GOBLIN_BUILD/tests/CTestTestfile.cmake" "$root/build"

listed() { # ctest's arguments
    ctest --test-dir "$root/build" --show-only "$@" 2>/dev/null | sed -nE 's/^ *Test +#[0-9]+: //p' | sort
}
tests_of() { # part...
    "$house/scripts/tests-of" "$root/build" "$@" | sort
}
includes() { # part, test
    grep -qx "$2" <(tests_of "$1") || { echo "$2 is missing"; false; }
}

listed >"$root/all"
passes 'there are tests' test -s "$root/all"
passes 'each is in one tier' diff "$root/all" <({ listed -L '^quick$' && listed -L '^full$'; } | sort)
passes 'each has a target of its name' test -z "$(sed -E 's|.*/(.*)\.dir$|\1|' \
    "$GOBLIN_BUILD/CMakeFiles/TargetDirectories.txt" | sort | comm -13 - "$root/all")"

# A build without libraft lacks the tests of the cluster.
if grep -q '^cluster_' "$root/all"; then
    while read -r mark names _; do
        [ "$mark" = manual ] || passes "$mark $names" grep -qxE "$names" "$root/all"
    done < <(grep '^[^#]' "$house/tests/tiers.txt")
fi

passes 'a folder of the engine' includes src/engine/gc integration_compaction
refuses 'the server with the engine' missing includes src/engine/gc e2e_http
passes 'a file of the proxy' includes src/server/origin/origin.h e2e_http_proxy
refuses 'memcached with the proxy' missing includes src/server/origin e2e_memcached
passes 'what everything uses' diff "$root/all" <(tests_of src/base)
passes 'one script' diff <(printf '%s\n' e2e_http e2e_http_sync) <(tests_of tests/e2e/http/http.sh)
passes 'a module beside tests' diff <(tests_of tests/e2e/http/proxy/) <(tests_of tests/e2e/http/proxy/rig.py)
passes 'a module below tests' diff <(tests_of tests/e2e/cluster/) <(tests_of tests/e2e/cluster/rig/nodes.py)
# The tests of src/base and of the scripts belong to no other module.
passes 'each test belongs to a module' diff <(grep -vE '^(base|checks)_' "$root/all") \
    <(tests_of bench src/{cli,cluster,engine,server})
refuses 'a misspelt part' 'does not exist' tests_of src/enigne
refuses 'a part without tests' 'is not in src' tests_of docs
