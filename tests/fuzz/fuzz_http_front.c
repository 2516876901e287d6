/* Fuzz: Accept-Encoding and ranges of addresses. Each input is read as both. */
#include "fuzz/fuzz.h"
#include "proto/http/http_encoding.h"
#include "server/util/cidr.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct gb_http_text text = {(const char *)data, size};
    char first[GB_HTTP_ENCODING_MAX];
    char second[GB_HTTP_ENCODING_MAX];
    const struct gb_http_text class = gb_http_encoding_reduce(text, first);
    GB_ASSERT(gb_http_text_equal(class, gb_http_encoding_reduce(class, second)));
    struct gb_cidr range;
    GB_ASSERT(!gb_cidr_parse(&range, text) || gb_cidr_contains(&range, &range));
    return 0;
}
