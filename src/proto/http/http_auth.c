/* Extracts the credentials of an HTTP request. See http_auth.h. */
#include "proto/http/http_auth.h"

#include "proto/base64.h"
#include "proto/http/http_path.h"

/* Returns the trimmed text after `scheme`, or an absent text if the field does not begin with
 * it. */
static struct gb_http_text strip_scheme(struct gb_http_text field, struct gb_http_text scheme)
{
    if (field.len <= scheme.len ||
        !gb_http_text_same_name((struct gb_http_text){field.at, scheme.len}, scheme)) {
        return (struct gb_http_text){NULL, 0};
    }
    return gb_http_text_trim((struct gb_http_text){field.at + scheme.len, field.len - scheme.len});
}

struct gb_http_text gb_http_auth_secret(struct gb_http_text authorization,
                                        char scratch[GB_HTTP_AUTH_BYTES])
{
    const struct gb_http_text basic = strip_scheme(authorization, GB_HTTP_TEXT("Basic "));
    if (basic.at == NULL) {
        return strip_scheme(authorization, GB_HTTP_TEXT("Bearer "));
    }
    /* Basic credentials are "user:password" in base64. The user name is ignored. */
    ssize_t len;
    if (basic.len / 4 * 3 > GB_HTTP_AUTH_BYTES) {
        len = -1;
    } else {
        len = gb_base64_decode(scratch, basic.at, basic.len);
    }
    const char *colon = len > 0 ? memchr(scratch, ':', (size_t)len) : NULL;
    if (colon == NULL) {
        return (struct gb_http_text){NULL, 0};
    }
    return (struct gb_http_text){colon + 1, (size_t)(scratch + len - colon - 1)};
}

bool gb_http_auth_is_aws(struct gb_http_text authorization, struct gb_http_text query)
{
    if (strip_scheme(authorization, GB_HTTP_TEXT("AWS4-")).at != NULL ||
        strip_scheme(authorization, GB_HTTP_TEXT("AWS ")).at != NULL) {
        return true;
    }
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_http_path_next_parameter(&query, &name, &value)) {
        if (gb_http_text_same_name(name, GB_HTTP_TEXT("X-Amz-Signature")) ||
            gb_http_text_same_name(name, GB_HTTP_TEXT("X-Amz-Credential")) ||
            gb_http_text_same_name(name, GB_HTTP_TEXT("AWSAccessKeyId"))) {
            return true;
        }
    }
    return false;
}
