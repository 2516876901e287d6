#!/usr/bin/env bash
# No object of this build calls into a higher layer, and scripts/layer-calls notices one that does.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

calls() { # layer of the caller, layer of the function
    local objects=$root/build/CMakeFiles/goblin_engine.dir/src/engine
    fresh "src/engine/$1" "src/engine/$2"
    mkdir -p "$objects/$1" "$objects/$2"
    echo 'int f(void); int g(void) { return f(); }' >"$root/src/engine/$1/g.c"
    echo 'int f(void) { return 0; }' >"$root/src/engine/$2/f.c"
    cc -c "$root/src/engine/$1/g.c" -o "$objects/$1/g.c.o"
    cc -c "$root/src/engine/$2/f.c" -o "$objects/$2/f.c.o"
}

passes 'this build' "$house/scripts/layer-calls" "$GOBLIN_BUILD"
calls log core
passes 'a call downwards' "$house/scripts/layer-calls" "$root/build" "$root"
calls core log
refuses 'a call upwards' 'engine/core/g.c may not use f' "$house/scripts/layer-calls" "$root/build" "$root"
