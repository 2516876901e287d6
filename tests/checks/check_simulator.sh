#!/usr/bin/env bash
# Tests scripts/check-simulator, which requires that the store simulator sets the engine's options
# and calls the engine's functions that the server uses.
#
# Each case copies sources from the real tree, $house, to a scratch tree, $root, and adds an option
# or a call that the simulator lacks. `passes WHAT COMMAND` requires that the checker accepts the
# copy, and `refuses WHAT TEXT COMMAND` that it fails with TEXT in its output.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
check=("$house/scripts/check-simulator" "$root")

copy_tree() {
    fresh src
    (cd "$house" && cp -r --parents include/goblin src/server tests/sim/store "$root")
}

copy_tree
passes 'the tree' "${check[@]}"

sed -i 's/^    bool kill_safe;/&\n    bool new_option;/' "$root/include/goblin/options.h"
refuses 'a new option' 'never sets the option new_option' "${check[@]}"

copy_tree
echo 'options->preallocate = true;' >>"$root/src/server/store_options.c"
refuses 'an option that the server begins to choose' 'never sets the option preallocate' "${check[@]}"

copy_tree
echo 'int goblin_new_call(struct goblin *store);' >>"$root/include/goblin/goblin.h"
passes 'a call that the server does not make' "${check[@]}"
echo 'rc = goblin_new_call(store);' >>"$root/src/server/server_store.c"
refuses 'a new call' 'never calls goblin_new_call' "${check[@]}"
