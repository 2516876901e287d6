/* Finds the bucket in a host name: see s3_host.h. */
#include "server/s3/s3_host.h"

#include "server/s3/s3_sign.h"

static struct gb_http_text without_final_dot(struct gb_http_text name)
{
    if (name.len > 0 && name.at[name.len - 1] == '.') {
        name.len--;
    }
    return name;
}

static bool consists_of(struct gb_http_text text, const char *allowed)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.at[i] == '\0' || strchr(allowed, gb_http_text_lower(text.at[i])) == NULL) {
            return false;
        }
    }
    return true;
}

static bool is_address(struct gb_http_text name)
{
    return consists_of(name, "0123456789.") || name.at[0] == '[';
}

static bool is_name(struct gb_http_text name)
{
    return name.len > 0 && name.len <= GB_S3_BUCKET_MAX &&
           consists_of(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") && name.at[0] != '.' &&
           name.at[name.len - 1] != '.' && memmem(name.at, name.len, "..", 2) == NULL;
}

/* Returns the length of the domain `text` if the name is that domain or a subdomain; otherwise
 * 0. */
static size_t match_domain(struct gb_http_text name, const char *text)
{
    const struct gb_http_text domain = without_final_dot(gb_http_text_of(text));
    if (name.len < domain.len) {
        return 0;
    }
    size_t start = name.len - domain.len;
    bool fits = (start == 0 || name.at[start - 1] == '.') &&
                gb_http_text_equal_nocase(name.at + start, domain.at, domain.len);
    return fits ? domain.len : 0;
}

enum gb_s3_host gb_s3_host_parse(struct gb_s3_domains domains, struct gb_http_text host,
                                 char bucket[GB_S3_BUCKET_MAX + 1])
{
    struct gb_http_text name = without_final_dot(gb_s3_sign_split(&host, ':'));
    bucket[0] = '\0';
    if (is_address(name)) {
        return GB_S3_HOST_PLAIN;
    }
    size_t longest = match_domain(name, "localhost");
    for (unsigned i = 0; i < domains.count; i++) {
        size_t len = match_domain(name, domains.names[i]);
        longest = len > longest ? len : longest;
    }
    if (longest == 0 || longest == name.len) {
        return longest == 0 ? GB_S3_HOST_UNKNOWN : GB_S3_HOST_PLAIN;
    }
    name.len -= longest + 1;
    if (!is_name(name)) {
        return GB_S3_HOST_BAD_BUCKET;
    }
    for (size_t i = 0; i < name.len; i++) {
        bucket[i] = gb_http_text_lower(name.at[i]);
    }
    bucket[name.len] = '\0';
    return GB_S3_HOST_BUCKET;
}

bool gb_s3_host_is_domain(const char *text)
{
    const struct gb_http_text name = without_final_dot(gb_http_text_of(text));
    return is_name(name) && !is_address(name);
}
