/* Fuzz: credentials. Any password comes back from its Basic encoding. */
#include "fuzz/fuzz.h"
#include "proto/base64.h"
#include "proto/http/http_auth.h"

enum { PASSWORD_MAX = 256 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct gb_http_text text = {(const char *)data, size};
    char scratch[GB_HTTP_AUTH_BYTES];
    struct gb_http_text secret = gb_http_auth_secret(text, scratch);
    GB_ASSERT(secret.len <= size);
    GB_ASSERT(secret.at == NULL || !gb_http_auth_is_aws(text, gb_http_text_of(NULL)));
    (void)gb_http_auth_is_aws(gb_http_text_of(NULL), text);
    if (size > 0 && size <= PASSWORD_MAX) {
        char pair[2 + PASSWORD_MAX] = "u:";
        char field[6 + GB_BASE64_SIZE(sizeof(pair))] = "Basic ";
        memcpy(pair + 2, data, size);
        size_t len = 6 + gb_base64_encode(field + 6, pair, 2 + size);
        secret = gb_http_auth_secret((struct gb_http_text){field, len}, scratch);
        GB_ASSERT(gb_http_text_equal(secret, text));
    }
    return 0;
}
