#!/usr/bin/env bash
# scripts/check-simulator refuses an option or a call of the server that the simulator lacks.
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
