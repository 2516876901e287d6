/* Finds the key of a form upload: see s3_form.h. */
#include "server/s3/s3_form.h"

#include "base/assert.h"
#include "server/s3/s3_sign.h"

#define BOUNDARY_MAX 70u

/* The headers of one part of the form. `encoded` means that it has a transfer encoding. */
struct form_part {
    struct gb_http_text name;
    struct gb_http_text filename;
    bool encoded;
};

static const struct gb_http_text absent = {NULL, 0};

static bool is_word(struct gb_http_text name, const char *other)
{
    return gb_http_text_same_name(gb_http_text_trim(name), gb_http_text_of(other));
}

/* Returns the text before the first `mark`, and advances *rest past the mark. If there is no mark,
 * returns an absent text and leaves *rest unchanged. */
static struct gb_http_text take_until(struct gb_http_text *rest, struct gb_http_text mark)
{
    const char *start = rest->at;
    const char *end = rest->len > 0 ? memmem(start, rest->len, mark.at, mark.len) : NULL;
    if (end == NULL) {
        return absent;
    }
    size_t len = (size_t)(end - start);
    *rest = (struct gb_http_text){end + mark.len, rest->len - len - mark.len};
    return (struct gb_http_text){start, len};
}

/* Advances *rest past `front` if it begins with that text, and returns whether it did. */
static bool skip(struct gb_http_text *rest, struct gb_http_text front)
{
    if (rest->len < front.len || memcmp(rest->at, front.at, front.len) != 0) {
        return false;
    }
    *rest = (struct gb_http_text){rest->at + front.len, rest->len - front.len};
    return true;
}

static bool has_any(struct gb_http_text text, const char *bytes)
{
    for (size_t i = 0; i < text.len; i++) {
        if (strchr(bytes, text.at[i]) != NULL) {
            return true;
        }
    }
    return false;
}

/* Returns a value from a list of `; name=value`. The result is absent if the name is missing or
 * repeated, or if the list has escapes or extended parameters (`name*`), which parsers read
 * differently. */
static struct gb_http_text find_parameter(struct gb_http_text list, const char *wanted)
{
    struct gb_http_text found = absent;
    while (list.len > 0) {
        const struct gb_http_text name = gb_s3_sign_split(&list, '=');
        const struct gb_http_text quote = GB_HTTP_TEXT("\"");
        struct gb_http_text quoted = absent;
        if (skip(&list, quote)) {
            quoted = take_until(&list, quote);
        }
        const struct gb_http_text bare = gb_http_text_trim(gb_s3_sign_split(&list, ';'));
        if (has_any(name, "*;,\"") || has_any(quoted, "\\") || has_any(bare, ",\"\\") ||
            (quoted.at != NULL && bare.len > 0) || (is_word(name, wanted) && found.at != NULL)) {
            return absent;
        }
        if (is_word(name, wanted)) {
            found = quoted.at != NULL ? quoted : bare;
        }
    }
    return found;
}

/* Reads a part's headers. Returns false if they are malformed or incomplete. */
static bool read_part(struct gb_http_text *body, struct form_part *part)
{
    *part = (struct form_part){};
    for (;;) {
        struct gb_http_text value = take_until(body, GB_HTTP_TEXT("\r\n"));
        if (value.len == 0) {
            return value.at != NULL && part->name.at != NULL;
        }
        const struct gb_http_text name = gb_s3_sign_split(&value, ':');
        if (!gb_http_text_is_token(name) || has_any(value, "\r\n")) {
            return false;
        }
        if (is_word(name, "Content-Transfer-Encoding")) {
            if (!is_word(value, "8bit") && !is_word(value, "7bit") && !is_word(value, "binary")) {
                part->encoded = true;
            }
        } else if (is_word(name, "Content-Disposition")) {
            if (part->name.at != NULL || !is_word(gb_s3_sign_split(&value, ';'), "form-data")) {
                return false;
            }
            part->name = find_parameter(value, "name");
            part->filename = find_parameter(value, "filename");
        }
    }
}

static bool append(char *key, size_t *len, struct gb_http_text text)
{
    GB_DEV_ASSERT(*len <= GB_S3_OBJECT_KEY_MAX);
    if (text.len > GB_S3_OBJECT_KEY_MAX - *len) {
        return false;
    }
    memcpy(key + *len, text.at, text.len);
    *len += text.len;
    return true;
}

/* Writes the pattern to `key` with each ${filename} replaced, and returns the length. Returns 0 if
 * the key is too long or the file name is ambiguous: origins differ on a name with a folder, and on
 * the escapes that browsers put into a name. */
static size_t expand(struct gb_http_text pattern, struct gb_http_text filename, char *key)
{
    size_t len = 0;
    for (struct gb_http_text front;
         (front = take_until(&pattern, GB_HTTP_TEXT("${filename}"))).at != NULL;) {
        if (filename.len == 0 || has_any(filename, "/%") ||
            gb_http_text_trim(filename).len != filename.len || !append(key, &len, front) ||
            !append(key, &len, filename)) {
            return 0;
        }
    }
    return append(key, &len, pattern) ? len : 0;
}

size_t gb_s3_form_key(struct gb_http_text type, struct gb_http_text body,
                      char key[GB_S3_OBJECT_KEY_MAX])
{
    const struct gb_http_text boundary =
        is_word(gb_s3_sign_split(&type, ';'), "multipart/form-data")
            ? find_parameter(type, "boundary")
            : absent;
    if (boundary.len == 0 || boundary.len > BOUNDARY_MAX) {
        return 0;
    }
    char text[4 + BOUNDARY_MAX] = "\r\n--";
    memcpy(text + 4, boundary.at, boundary.len);
    const struct gb_http_text delimiter = {text, 4 + boundary.len};
    const struct gb_http_text dashed = {text + 2, 2 + boundary.len};
    struct gb_http_text pattern = absent;
    struct form_part part;
    (void)skip(&body, GB_HTTP_TEXT("\r\n"));
    if (!skip(&body, dashed)) {
        return 0;
    }
    while (skip(&body, GB_HTTP_TEXT("\r\n")) && read_part(&body, &part)) {
        if (is_word(part.name, "file")) { /* origins ignore the parts after the file */
            if (pattern.len > 0) {
                return expand(pattern, part.filename, key);
            }
            return 0;
        }
        const struct gb_http_text value = take_until(&body, delimiter);
        /* A lenient parser could find another part in a value that contains the boundary. */
        if (value.at == NULL || memmem(value.at, value.len, dashed.at, dashed.len) != NULL ||
            (is_word(part.name, "key") && (pattern.at != NULL || part.encoded))) {
            return 0;
        }
        pattern = is_word(part.name, "key") ? value : pattern;
    }
    return 0;
}
