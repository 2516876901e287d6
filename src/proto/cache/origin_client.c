/* Detects signatures and cookies in a request: see origin_client.h. */
#include "proto/cache/origin_client.h"

#include "proto/http/http_auth.h"
#include "proto/http/http_path.h"

static bool ends_with(struct gb_http_text text, struct gb_http_text end)
{
    return text.len >= end.len &&
           gb_http_text_same_name((struct gb_http_text){text.at + text.len - end.len, end.len},
                                  end);
}

enum gb_origin_signed gb_origin_client_signed_field(struct gb_http_text name,
                                                    struct gb_http_text value)
{
    if (!gb_http_text_same_name(name, GB_HTTP_TEXT("Authorization"))) {
        return ends_with(name, GB_HTTP_TEXT("Signature")) ? GB_ORIGIN_SIGNED_FIELDS
                                                          : GB_ORIGIN_SIGNED_NOTHING;
    }
    if (gb_http_text_has_prefix(value, GB_HTTP_TEXT("Basic ")) ||
        gb_http_text_has_prefix(value, GB_HTTP_TEXT("Bearer "))) {
        return GB_ORIGIN_SIGNED_NOTHING;
    }
    /* An AWS signature covers only fields that are present. Any other scheme may cover more. */
    return gb_http_auth_is_aws(value, (struct gb_http_text){NULL, 0}) ? GB_ORIGIN_SIGNED_FIELDS
                                                                      : GB_ORIGIN_SIGNED_ABSENCE;
}

enum gb_origin_signed gb_origin_client_signed_query(struct gb_http_text query)
{
    enum gb_origin_signed found = GB_ORIGIN_SIGNED_NOTHING;
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_http_path_next_parameter(&query, &name, &value)) {
        /* A presigned URL lists its signed fields. If that is only Host, the other fields may
         * change. */
        if (ends_with(name, GB_HTTP_TEXT("SignedHeaders"))) {
            return gb_http_text_same_name(value, GB_HTTP_TEXT("host")) ? GB_ORIGIN_SIGNED_METHOD
                                                                       : GB_ORIGIN_SIGNED_FIELDS;
        }
        if (ends_with(name, GB_HTTP_TEXT("Signature")) ||
            gb_http_text_same_name(name, GB_HTTP_TEXT("sig"))) {
            found = GB_ORIGIN_SIGNED_FIELDS;
        }
    }
    return found;
}

/* A lenient origin may accept a list of credentials, or any separator after the scheme. So only the
 * start of each element is compared. "Nego" also covers Nego2 and NegoEx. */
bool gb_origin_client_authenticates_connection(struct gb_http_text authorization)
{
    struct gb_http_text element;
    while (gb_http_text_next(&authorization, &element)) {
        if (gb_http_text_has_prefix(element, GB_HTTP_TEXT("NTLM")) ||
            gb_http_text_has_prefix(element, GB_HTTP_TEXT("Nego")) ||
            gb_http_text_has_prefix(element, GB_HTTP_TEXT("Kerberos"))) {
            return true;
        }
    }
    return false;
}

/* Some servers also split cookies at commas or spaces, so a name is recognized after these too. */
bool gb_origin_client_has_cookie(struct gb_http_text cookies, struct gb_http_text name)
{
    bool is_prefix = name.len > 0 && name.at[name.len - 1] == '*';
    if (is_prefix) {
        name.len--;
    }
    /* In "sess.*" the dot may belong to a regular expression, so it need not match. */
    if (is_prefix && name.len > 0 && name.at[name.len - 1] == '.') {
        name.len--;
    }
    for (size_t at = 0; at + name.len <= cookies.len && at < cookies.len; at++) {
        size_t end = at + name.len;
        if ((at == 0 || strchr(";, \t", cookies.at[at - 1]) != NULL) &&
            gb_http_text_equal((struct gb_http_text){cookies.at + at, name.len}, name) &&
            (is_prefix || end == cookies.len || strchr("=; \t", cookies.at[end]) != NULL)) {
            return true;
        }
    }
    return false;
}
