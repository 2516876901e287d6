#!/usr/bin/env bash
# scripts/check-includes enforces the layers within a layer.
# shellcheck source=tests/checks/lib.sh
. "$(dirname "$0")/lib.sh"

includes() { # folder, header
    fresh include "src/$1"
    echo "#include \"$2\"" >"$root/src/$1/f.c"
}
check=("$house/scripts/check-includes" "$root")

includes server/http/proxy server/http/object/http_object.h
passes 'a lower inner layer' "${check[@]}"
includes server/http/object server/http/proxy/http_origin.h
refuses 'a higher inner layer' 'is not in a lower layer' "${check[@]}"
includes server/origin server/http/message/http_conn.h
refuses 'an inner layer of a higher layer' 'is not in a lower layer' "${check[@]}"
includes server/http/attic server/http/http.h
refuses 'an inner folder that is no layer' 'is not a layer' "${check[@]}"
