#!/usr/bin/env bash
# Tests scripts/check-structs, which refuses two structs, unions or enums with the same name.
#
# The samples are in $root, a scratch tree; $house is the real tree. `passes WHAT COMMAND` requires
# that the checker accepts them, and `refuses WHAT TEXT COMMAND` that it fails with TEXT in its
# output.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
check=("$house/scripts/check-structs" "$root")

fresh src/base bench
printf 'struct plan {\n    int a;\n};\nstruct step;\n' >"$root/src/base/f.c"
printf 'struct step {\n    struct plan *plan;\n};\n' >"$root/bench/g.c"
passes 'two names' "${check[@]}"
for definition in 'struct plan {' 'enum plan {' 'static const struct plan {'; do
    echo "$definition" >"$root/bench/g.c"
    refuses "$definition" 'plan is defined more than once' "${check[@]}"
done
