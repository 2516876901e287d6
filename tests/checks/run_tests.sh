#!/usr/bin/env bash
# Tests that scripts/run-tests -R builds only what the matching tests need, and that --case reaches
# the test as $TEST_CASE.
#
# The scripts are copied from the real tree, $house, into a sample CMake project in $root. The
# project has two tests, and building one leaves a file NAME.built. `passes WHAT COMMAND` requires
# that the command succeeds, and `refuses WHAT TEXT COMMAND` that it fails with TEXT in its output.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
unset CI

fresh scripts tests
cp "$house"/scripts/{run-tests,build,record,record-junit} "$root/scripts"
cat >"$root/CMakePresets.json" <<'END'
{"version": 3, "configurePresets": [{"name": "dev", "binaryDir": "build/dev"}],
 "testPresets": [{"name": "dev", "configurePreset": "dev"}]}
END
cat >"$root/CMakeLists.txt" <<'END'
cmake_minimum_required(VERSION 3.21)
project(sample NONE)
enable_testing()
add_custom_target(nothing)
foreach(name one two)
    add_custom_target(${name} ALL COMMAND touch ${name}.built)
    add_test(NAME ${name} COMMAND sh -c "test -e ${name}.built && echo $TEST_CASE >case")
endforeach()
END

refuses 'a name that matches nothing' 'No tests were found' "$root/scripts/run-tests" -R three
passes 'one test' "$root/scripts/run-tests" -R one --case chosen
passes 'the other is not built' test ! -e "$root/build/dev/two.built"
passes 'the case arrives' grep -qx chosen "$root/build/dev/case"
passes 'all tests' "$root/scripts/run-tests" dev
passes 'the other is built' test -e "$root/build/dev/two.built"
