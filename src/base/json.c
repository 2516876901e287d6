/* JSON writer: see json.h. */
#include "base/json.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/utf8.h"

void gb_json_init(struct gb_json *json, FILE *file)
{
    *json = (struct gb_json){.file = file};
}

static void put(struct gb_json *json, const char *text)
{
    (void)fputs(text, json->file);
}

static void new_line(struct gb_json *json)
{
    if (json->compact) {
        return;
    }
    (void)fputc('\n', json->file);
    for (int i = 0; i < json->depth; i++) {
        put(json, "  ");
    }
}

size_t gb_json_escape(char out[GB_JSON_ESCAPE_BYTES], unsigned char c, enum gb_json_escaping how)
{
    static const char specials[] = "\"\\\n\r\t";
    static const char letters[] = "\"\\nrt";
    const char *special = memchr(specials, c, sizeof(specials) - 1);
    if (special != NULL && how == GB_JSON_ESCAPE_SHORT) {
        return (size_t)snprintf(out, GB_JSON_ESCAPE_BYTES, "\\%c", letters[special - specials]);
    }
    if (special != NULL || c < 0x20 || c >= 0x7f) {
        return (size_t)snprintf(out, GB_JSON_ESCAPE_BYTES, "\\u%04x", c);
    }
    out[0] = (char)c;
    out[1] = '\0';
    return 1;
}

/* Writes a string in quotes. ASCII is escaped as needed, other valid UTF-8 is copied, and each
 * invalid byte becomes U+FFFD. */
static void put_quoted(struct gb_json *json, const char *text, size_t len)
{
    const unsigned char *bytes = (const unsigned char *)text;
    (void)fputc('"', json->file);
    for (size_t i = 0; i < len;) {
        size_t char_len = gb_utf8_length(bytes + i, len - i);
        if (char_len == 1) {
            char escaped[GB_JSON_ESCAPE_BYTES];
            (void)gb_json_escape(escaped, bytes[i], GB_JSON_ESCAPE_SHORT);
            put(json, escaped);
        } else if (char_len == 0) {
            put(json, "\\ufffd");
            char_len = 1;
        } else {
            (void)fwrite(bytes + i, 1, char_len, json->file);
        }
        i += char_len;
    }
    (void)fputc('"', json->file);
}

/* Checks the nesting, and writes the comma, line break and member name that precede a value. */
static void begin_value(struct gb_json *json, const char *name)
{
    GB_ASSERT(!json->done);
    if (json->depth == 0) {
        GB_ASSERT(name == NULL);
        return;
    }
    bool is_array = json->levels[json->depth - 1].is_array;
    GB_ASSERT(is_array == (name == NULL));
    if (json->levels[json->depth - 1].has_members) {
        (void)fputc(',', json->file);
    }
    json->levels[json->depth - 1].has_members = true;
    new_line(json);
    if (name != NULL) {
        put_quoted(json, name, strlen(name));
        put(json, json->compact ? ":" : ": ");
    }
}

static void end_value(struct gb_json *json)
{
    json->done = json->depth == 0;
}

static void open_level(struct gb_json *json, const char *name, bool is_array)
{
    GB_ASSERT(json->depth < GB_JSON_DEPTH_MAX);
    begin_value(json, name);
    (void)fputc(is_array ? '[' : '{', json->file);
    json->levels[json->depth].is_array = is_array;
    json->levels[json->depth].has_members = false;
    json->depth++;
}

void gb_json_object(struct gb_json *json, const char *name)
{
    open_level(json, name, false);
}

void gb_json_array(struct gb_json *json, const char *name)
{
    open_level(json, name, true);
}

void gb_json_end(struct gb_json *json)
{
    GB_ASSERT(json->depth > 0);
    json->depth--;
    if (json->levels[json->depth].has_members) {
        new_line(json);
    }
    (void)fputc(json->levels[json->depth].is_array ? ']' : '}', json->file);
    end_value(json);
}

void gb_json_string(struct gb_json *json, const char *name, const char *text)
{
    gb_json_string_len(json, name, text, strlen(text));
}

void gb_json_string_len(struct gb_json *json, const char *name, const char *text, size_t len)
{
    begin_value(json, name);
    put_quoted(json, text, len);
    end_value(json);
}

void gb_json_unsigned(struct gb_json *json, const char *name, uint64_t value)
{
    begin_value(json, name);
    (void)fprintf(json->file, "%llu", (unsigned long long)value);
    end_value(json);
}

void gb_json_signed(struct gb_json *json, const char *name, int64_t value)
{
    begin_value(json, name);
    (void)fprintf(json->file, "%lld", (long long)value);
    end_value(json);
}

void gb_json_real(struct gb_json *json, const char *name, double value)
{
    if (!isfinite(value)) {
        gb_json_null(json, name);
        return;
    }
    char text[32];
    for (int digits = 15; digits <= 17; digits++) {
        (void)snprintf(text, sizeof(text), "%.*g", digits, value);
        if (strtod(text, NULL) == value) {
            break;
        }
    }
    begin_value(json, name);
    put(json, text);
    end_value(json);
}

void gb_json_rounded(struct gb_json *json, const char *name, double value, int digits)
{
    GB_ASSERT(digits >= 0 && digits <= 9);
    char text[32];
    if (!isfinite(value) || fabs(value) >= 1e15) {
        gb_json_real(json, name, value);
        return;
    }
    (void)snprintf(text, sizeof(text), "%.*f", digits, value);
    gb_json_real(json, name, strtod(text, NULL));
}

void gb_json_bool(struct gb_json *json, const char *name, bool value)
{
    begin_value(json, name);
    put(json, value ? "true" : "false");
    end_value(json);
}

void gb_json_null(struct gb_json *json, const char *name)
{
    begin_value(json, name);
    put(json, "null");
    end_value(json);
}

int gb_json_finish(struct gb_json *json)
{
    GB_ASSERT(json->done);
    (void)fputc('\n', json->file);
    return fflush(json->file) != 0 || ferror(json->file) ? -EIO : 0;
}
