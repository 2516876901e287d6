#!/usr/bin/env bash
# Each linter refuses a bad sample in a new file, tests included, and skips the exempt files.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

while read -r file; do
    if [ ! -e "$house/$file" ]; then
        echo "scripts/lint-exempt.txt lists $file, which does not exist"
        exit 1
    fi
done < <(grep -v '^#' "$house/scripts/lint-exempt.txt")

# shellcheck disable=SC2016 # meant literally
unquoted='#!/usr/bin/env bash\nrm $1\n'
fresh tests/e2e/cli scripts
printf '%b' "$unquoted" >"$root/tests/e2e/cli/cli.sh"
printf '#!/bin/sh\necho fine\n' >"$root/scripts/good"
passes 'a good script and an exempt one' "$house/scripts/check-shell" "$root"
for file in tests/e2e/new.sh scripts/new; do
    printf '%b' "$unquoted" >"$root/$file"
    refuses "an unquoted variable in $file" SC2086 "$house/scripts/check-shell" "$root"
    rm "$root/$file"
done

unused='#!/usr/bin/env python3\nimport os\n'
printf '%b' "$unused" >"$root/tests/e2e/cli/test_restarts.py"
printf 'print(1)\n' >"$root/tests/e2e/good.py"
passes 'a good Python file and an exempt one' "$house/scripts/check-python" "$root"
for file in tests/e2e/new.py scripts/new; do
    printf '%b' "$unused" >"$root/$file"
    refuses "an unused import in $file" 'imported but unused' "$house/scripts/check-python" "$root"
    rm "$root/$file"
done
mistyped='#!/usr/bin/env python3\ncount: int = ""\n'
printf '%b' "$mistyped" >"$root/tests/e2e/new.py"
passes 'a type error in a test' "$house/scripts/check-python" "$root"
printf '%b' "$mistyped" >"$root/scripts/new"
refuses 'a type error in a script' 'Incompatible types' "$house/scripts/check-python" "$root"

# The checkout is below a directory named src, which must not make every header one of src/.
tree=$root/src/checkout
fresh src/checkout/{src/base,tests/lib,build/dev}
cp "$house/.clang-tidy" "$tree"
export GOBLIN_RESULTS=$root/results
tidy=("$house/scripts/tidy" --root "$tree")
no_braces() { # function's name
    printf 'static inline int %s(int x)\n{\n    if (x > 1)\n        return 1;\n    return x;\n}\n' "$1"
}
no_braces old >"$tree/tests/lib/fixture.h"
no_braces old >"$tree/tests/lib/fixture.c"
echo 'int base(void);' | tee "$tree/tests/lib/good.h" >"$tree/src/base/base.h"
printf '#include "%s"\n' base/base.h lib/fixture.h >"$tree/tests/lib/good.c"
cat >"$tree/build/dev/compile_commands.json" <<END
[{"directory": "$tree", "file": "$tree/tests/lib/good.c",
  "command": "cc -I$tree/src -I$tree/tests -c $tree/tests/lib/good.c"}]
END
passes 'good C files, of which one includes an exempt header' "${tidy[@]}"
for file in tests/lib/new.c tests/lib/new.h src/base/new.c src/base/base.h; do
    no_braces new >"$tree/$file"
    refuses "missing braces in $file" "$file:3" "${tidy[@]}"
    rm "$tree/$file"
done

echo 'int base(void);' >"$tree/src/base/base.h"
printf 'int good(void);\nint good(void)\n{\n    int *none = 0;\n    return *none;\n}\n' \
    >>"$tree/tests/lib/good.c"
refuses 'a fault that only the static analyzer sees' NullDereference env CI=true "${tidy[@]}"

# ---- --analyze-newest ----------------------------------------------------------------------------
commit() { # file...
    git -C "$tree" add "$@"
    git -C "$tree" -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false \
        commit -q -m change
}
refuses 'that fault, without a history' NullDereference "${tidy[@]}" --analyze-newest 1
git -C "$tree" init -q
commit src tests
echo 'int newer(void);' | tee "$tree/src/base/newer.c" >"$tree/src/base/gone.c"
commit src
echo 'not C' >"$tree/src/base/notes.txt"
rm "$tree/src/base/gone.c"
commit src
passes 'that fault in an older file' "${tidy[@]}" --analyze-newest 1
refuses 'that fault among the newest files' NullDereference "${tidy[@]}" --analyze-newest 3
echo '/* A change. */' >>"$tree/tests/lib/good.c"
refuses 'that fault in an edited file' NullDereference "${tidy[@]}" --analyze-newest 1
no_braces old >>"$tree/tests/lib/good.c"
commit tests
echo 'int newest(void);' >"$tree/src/base/newest.c"
refuses 'missing braces in an older file' braces "${tidy[@]}" --analyze-newest 1
refuses 'a count that is not a number' 'takes a number' "${tidy[@]}" --analyze-newest all

null_header() { # the pointer's value
    printf 'static inline int first(void)\n{\n    int one = 1;\n    int *at = %s;\n    return *at + one;\n}\n' \
        "$1" >"$tree/src/base/first.h"
}
rm "$tree/tests/lib/good.c"
null_header '&one'
printf '#include "base/first.h"\nint user(void);\nint user(void)\n{\n    return first();\n}\n' \
    >"$tree/src/base/user.c"
commit src tests
echo 'int later(void);' >"$tree/src/base/later.c"
commit src
null_header 0
commit src
refuses 'such a fault in the newest header' NullDereference "${tidy[@]}" --analyze-newest 1
