/* Classes of Accept-Encoding: see http_encoding.h. */
#include "proto/http/http_encoding.h"

enum coding { GZIP, BR, ZSTD, IDENTITY, ANY, X_GZIP, CODINGS };

/* If a coding is listed twice, the later of these wins. */
enum verdict { UNLISTED, ACCEPTED, REFUSED };

static const char *const names[CODINGS] = {"gzip", "br", "zstd", "identity", "*", "x-gzip"};

/* Anything but a well-formed weight above zero refuses the coding. */
static enum verdict read_weight(struct gb_http_text text)
{
    if (text.len < 3 || text.len > sizeof("q=0.000") - 1 ||
        !gb_http_text_same_letters(text.at, "q=", 2) || (text.at[2] != '0' && text.at[2] != '1') ||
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

static void read_element(struct gb_http_text element, enum verdict verdicts[CODINGS])
{
    const char *semicolon = memchr(element.at, ';', element.len);
    const size_t len = semicolon != NULL ? (size_t)(semicolon - element.at) : element.len;
    const struct gb_http_text name = gb_http_text_trim((struct gb_http_text){element.at, len});
    const enum verdict verdict =
        semicolon == NULL ? ACCEPTED
                          : read_weight(gb_http_text_trim(
                                (struct gb_http_text){semicolon + 1, element.len - len - 1}));
    for (unsigned i = 0; i < CODINGS; i++) {
        if (verdict > verdicts[i] && gb_http_text_same_name(name, gb_http_text_of(names[i]))) {
            verdicts[i] = verdict;
        }
    }
}

struct gb_http_text gb_http_encoding_reduce(struct gb_http_text list,
                                            char out[GB_HTTP_ENCODING_MAX])
{
    enum verdict verdicts[CODINGS] = {UNLISTED};
    struct gb_http_text element;
    for (struct gb_http_text rest = list; gb_http_text_next(&rest, &element);) {
        read_element(element, verdicts);
    }
    if (verdicts[GZIP] == UNLISTED && verdicts[X_GZIP] != REFUSED) {
        verdicts[GZIP] = verdicts[ANY];
    }
    if (verdicts[IDENTITY] == UNLISTED) {
        verdicts[IDENTITY] = verdicts[ANY];
    }
    char *end = out;
    for (unsigned i = GZIP; i <= ZSTD; i++) {
        if (verdicts[i] == ACCEPTED) {
            end = stpcpy(stpcpy(end, end > out ? ", " : ""), names[i]);
        }
    }
    if (verdicts[IDENTITY] == REFUSED) {
        if (end == out) {
            return list;
        }
        end = stpcpy(end, ", identity;q=0");
    } else if (end == out) {
        end = stpcpy(end, names[IDENTITY]);
    }
    return (struct gb_http_text){out, (size_t)(end - out)};
}
