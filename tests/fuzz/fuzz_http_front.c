/* Fuzz: Accept-Encoding, ranges of addresses and Host. Each input is read as all three. */
#include "fuzz/fuzz.h"
#include "proto/http/http_encoding.h"
#include "server/http/object/http_object.h"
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
    /* A trusted name with a letter is localhost, or an IPv6 address. */
    if (size > 0 && data[0] >= 'a' && gb_http_host_is_trusted(&(struct gb_http_options){}, text)) {
        GB_ASSERT(size >= 9 && gb_http_text_same_name((struct gb_http_text){text.at, 9},
                                                      GB_HTTP_TEXT("localhost")));
    }
    return 0;
}
