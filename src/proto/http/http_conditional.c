/* Evaluates the preconditions of a request. See http_conditional.h. */
#include "proto/http/http_conditional.h"

#include "proto/http/http_date.h"

/* Returns the entity tag without its W/ prefix. */
static struct gb_http_text opaque_tag(struct gb_http_text etag)
{
    if (etag.len >= 2 && etag.at[0] == 'W' && etag.at[1] == '/') {
        return (struct gb_http_text){etag.at + 2, etag.len - 2};
    }
    return etag;
}

static bool is_weak(struct gb_http_text etag)
{
    return etag.len >= 2 && etag.at[0] == 'W';
}

bool gb_http_conditional_is_etag(struct gb_http_text text)
{
    const struct gb_http_text tag = opaque_tag(text);
    if (tag.len < 2 || tag.at[0] != '"' || tag.at[tag.len - 1] != '"') {
        return false;
    }
    for (size_t i = 1; i + 1 < tag.len; i++) {
        unsigned char c = (unsigned char)tag.at[i];
        if (c <= ' ' || c == '"' || c == 0x7f) {
            return false;
        }
    }
    return true;
}

/* Removes the next entity tag from the list *rest, and returns false at the end. If the list is
 * malformed, sets *tag to an empty text and ends the list. gb_http_text_next would not do, because
 * a backslash in an entity tag is an ordinary character and escapes nothing. */
static bool next_tag(struct gb_http_text *rest, struct gb_http_text *tag)
{
    while (rest->len > 0 && (rest->at[0] == ',' || rest->at[0] == ' ' || rest->at[0] == '\t')) {
        rest->at++;
        rest->len--;
    }
    if (rest->len == 0) {
        return false;
    }
    /* The tag extends from the opening quote, which may follow W/, to the next quote. Only blanks
     * and then a comma or the end may follow. */
    size_t open_quote = opaque_tag(*rest).at == rest->at ? 0 : 2;
    size_t end = open_quote + 1;
    while (end < rest->len && rest->at[end] != '"') {
        end++;
    }
    *tag = (struct gb_http_text){rest->at, end < rest->len ? end + 1 : rest->len};
    struct gb_http_text remainder = {rest->at + tag->len, rest->len - tag->len};
    const struct gb_http_text gap = gb_http_text_trim(remainder);
    if (!gb_http_conditional_is_etag(*tag) || (gap.len > 0 && gap.at[0] != ',')) {
        *tag = (struct gb_http_text){rest->at, 0};
        remainder.len = 0;
    }
    *rest = remainder;
    return true;
}

enum etag_match { MATCH_NO, MATCH_YES, MATCH_BAD };

/* Searches a list of entity tags, or "*", for the object's tag. A `strong` comparison needs two
 * identical strong tags; a weak one ignores W/ (RFC 9110, 8.8.3.2). The whole list is parsed, so a
 * malformed list gives MATCH_BAD even if an earlier tag matches. */
static enum etag_match find_tag(struct gb_http_text list,
                                const struct gb_http_validators *validators, bool strong)
{
    if (gb_http_text_equal(gb_http_text_trim(list), GB_HTTP_TEXT("*"))) {
        return validators->exists ? MATCH_YES : MATCH_NO;
    }
    bool found = false;
    size_t count = 0;
    struct gb_http_text tag;
    while (next_tag(&list, &tag)) {
        count++;
        if (tag.len == 0) {
            return MATCH_BAD;
        }
        bool comparable =
            validators->exists && !(strong && (is_weak(tag) || is_weak(validators->etag)));
        found = found ||
                (comparable && gb_http_text_equal(opaque_tag(tag), opaque_tag(validators->etag)));
    }
    if (count == 0) {
        return MATCH_BAD;
    }
    return found ? MATCH_YES : MATCH_NO;
}

/* Returns whether the object was modified after the date in `field`. Returns `fallback` if the date
 * is malformed, or if the object is missing or has no modification time. */
static bool modified_after(struct gb_http_text field, const struct gb_http_validators *validators,
                           int64_t now_s, bool fallback)
{
    int64_t date_s = 0;
    if (!validators->exists || !validators->has_modified ||
        gb_http_date_parse(gb_http_text_trim(field), now_s, &date_s) != 0) {
        return fallback;
    }
    return validators->modified_s > date_s;
}

enum gb_http_verdict gb_http_conditional_judge(const struct gb_http_conditions *conditions,
                                               const struct gb_http_validators *validators,
                                               bool reading, int64_t now_s)
{
    if (conditions->if_match.at != NULL) {
        enum etag_match match = find_tag(conditions->if_match, validators, true);
        if (match == MATCH_BAD && !reading) {
            return GB_HTTP_BAD_CONDITION;
        }
        if (match != MATCH_YES) {
            return GB_HTTP_PRECONDITION_FAILED;
        }
    } else if (conditions->if_unmodified_since.at != NULL &&
               modified_after(conditions->if_unmodified_since, validators, now_s, false)) {
        return GB_HTTP_PRECONDITION_FAILED;
    }
    if (conditions->if_none_match.at != NULL) {
        enum etag_match match = find_tag(conditions->if_none_match, validators, false);
        if (match == MATCH_BAD && !reading) {
            return GB_HTTP_BAD_CONDITION;
        }
        if (match == MATCH_YES) {
            return reading ? GB_HTTP_NOT_MODIFIED : GB_HTTP_PRECONDITION_FAILED;
        }
    } else if (reading && conditions->if_modified_since.at != NULL &&
               !modified_after(conditions->if_modified_since, validators, now_s, true)) {
        return GB_HTTP_NOT_MODIFIED;
    }
    return GB_HTTP_PROCEED;
}
