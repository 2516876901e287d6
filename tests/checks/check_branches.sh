#!/usr/bin/env bash
# Tests scripts/check-branches, which requires that C code writes its branches as `if`.
#
# `says` writes one statement into a sample file under $root, a scratch tree; $house is the real
# tree. `passes WHAT COMMAND` requires that the checker accepts the sample, and `refuses WHAT TEXT
# COMMAND` that it fails with TEXT in its output.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"
check=("$house/scripts/check-branches" "$root")

fresh src/base
says() {
    printf 'void f(bool *is_new)\n{\n    %s\n}\n' "$1" >"$root/src/base/f.c"
}
for code in 'n = a < b ? a : b;' 'g(a ? 1 : 2, b ? 3 : 4);' 'n += a == b ? x : y;' 'ok = a + 1 < b * 2;' \
    'if (a ? b : c) (void)g();' 'n = count(a == b) + 1;' '/* n += a == b; */ s = "a ? b ? c : d : e";'; do
    says "$code"
    passes "$code" "${check[@]}"
done
for code in 'n += a == b;' 'n -= !a;' 'return (a > b) - (a < b);' 'n = m * (size_t)(a && b);' \
    'failed |= rc < 0;' 'n += item->is_full;' 'p = q + has_sign(q);'; do
    says "$code"
    refuses "$code" 'arithmetic on a comparison' "${check[@]}"
done
for code in 'n = (a ? g : h)(x);' 'return (a ? g : h)(x);'; do
    says "$code"
    refuses "$code" 'a call through' "${check[@]}"
done
for code in 'n = a ? b : c ? d : e;' 'n = a ? g(b ? c : d) : e;' 'n = (a ? b : c) ? d : e;'; do
    says "$code"
    refuses "$code" 'inside another' "${check[@]}"
done
