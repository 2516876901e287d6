/* Normalizes Accept-Encoding. See http_encoding.h. */
#include "proto/http/http_encoding.h"

enum coding { GZIP, BR, ZSTD, IDENTITY, ANY, X_GZIP, CODINGS };

/* The client's preference for a coding. If the coding is listed twice, the higher value applies. */
enum preference { UNLISTED, ACCEPTED, REFUSED };

static const char *const names[CODINGS] = {"gzip", "br", "zstd", "identity", "*", "x-gzip"};

/* Parses a weight such as "q=0.5". Anything but a well-formed weight above zero refuses the
 * coding. */
static enum preference parse_weight(struct gb_http_text text)
{
    if (text.len < 3 || text.len > sizeof("q=0.000") - 1 ||
        !gb_http_text_equal_nocase(text.at, "q=", 2) || (text.at[2] != '0' && text.at[2] != '1') ||
        (text.len > 3 && text.at[3] != '.')) {
        return REFUSED;
    }
    uint64_t fraction = 0;
    if (text.len > 4 &&
        gb_http_text_number((struct gb_http_text){text.at + 4, text.len - 4}, &fraction) != 0) {
        return REFUSED;
    }
    return text.at[2] == '1' || fraction > 0 ? ACCEPTED : REFUSED;
}

/* Parses one list element, "coding" or "coding;q=weight", and updates that coding's preference. */
static void parse_element(struct gb_http_text element, enum preference preferences[CODINGS])
{
    const char *semicolon = memchr(element.at, ';', element.len);
    const size_t len = semicolon != NULL ? (size_t)(semicolon - element.at) : element.len;
    const struct gb_http_text name = gb_http_text_trim((struct gb_http_text){element.at, len});
    enum preference preference = ACCEPTED;
    if (semicolon != NULL) {
        preference = parse_weight(
            gb_http_text_trim((struct gb_http_text){semicolon + 1, element.len - len - 1}));
    }
    for (unsigned i = 0; i < CODINGS; i++) {
        if (preference > preferences[i] &&
            gb_http_text_same_name(name, gb_http_text_of(names[i]))) {
            preferences[i] = preference;
        }
    }
}

struct gb_http_text gb_http_encoding_reduce(struct gb_http_text list,
                                            char out[GB_HTTP_ENCODING_MAX])
{
    enum preference preferences[CODINGS] = {UNLISTED};
    struct gb_http_text element;
    for (struct gb_http_text rest = list; gb_http_text_next(&rest, &element);) {
        parse_element(element, preferences);
    }
    /* `*` applies to gzip and identity if they are not listed. A refusal of the alias x-gzip keeps
     * it from enabling gzip. */
    if (preferences[GZIP] == UNLISTED && preferences[X_GZIP] != REFUSED) {
        preferences[GZIP] = preferences[ANY];
    }
    if (preferences[IDENTITY] == UNLISTED) {
        preferences[IDENTITY] = preferences[ANY];
    }
    char *end = out;
    for (unsigned i = GZIP; i <= ZSTD; i++) {
        if (preferences[i] == ACCEPTED) {
            end = stpcpy(stpcpy(end, end > out ? ", " : ""), names[i]);
        }
    }
    if (preferences[IDENTITY] == REFUSED) {
        if (end == out) {
            return list;
        }
        end = stpcpy(end, ", identity;q=0");
    } else if (end == out) {
        end = stpcpy(end, names[IDENTITY]);
    }
    return (struct gb_http_text){out, (size_t)(end - out)};
}
