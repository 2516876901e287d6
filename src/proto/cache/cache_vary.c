/*
 * Builds the key that identifies a variant of a response, from its Vary field and the request's
 * fields: see gb_cache_control_vary_key in cache_control.h.
 */
#include <errno.h>

#include "base/bits.h"
#include "proto/cache/cache_control.h"

/* The output buffer for the key. `full` is set once a byte did not fit. */
struct vary_key_writer {
    char *out;
    size_t size;
    size_t len;
    bool full;
};

static void put_char(struct vary_key_writer *writer, char c)
{
    if (writer->len == writer->size) {
        writer->full = true;
        return;
    }
    writer->out[writer->len++] = c;
}

static int compare_names(struct gb_http_text a, struct gb_http_text b)
{
    size_t common = gb_min(a.len, b.len);
    for (size_t i = 0; i < common; i++) {
        int difference = gb_http_text_lower(a.at[i]) - gb_http_text_lower(b.at[i]);
        if (difference != 0) {
            return difference;
        }
    }
    return a.len < b.len ? -1 : a.len > b.len;
}

/* Fills `names` with the names in a Vary list, sorted without regard to case and without
 * duplicates. Returns their number or -EINVAL. */
static int collect_names(struct gb_http_text vary, struct gb_http_text *names)
{
    int count = 0;
    struct gb_http_text name;
    while (gb_http_text_next(&vary, &name)) {
        if (!gb_http_text_is_token(name) || gb_http_text_equal(name, GB_HTTP_TEXT("*"))) {
            return -EINVAL;
        }
        int place = count;
        int order = 1;
        while (place > 0) {
            order = compare_names(names[place - 1], name);
            if (order <= 0) {
                break;
            }
            place--;
        }
        if (order == 0) {
            continue;
        }
        if (count == GB_CACHE_VARY_NAMES_MAX) {
            return -EINVAL;
        }
        memmove(&names[place + 1], &names[place], (size_t)(count - place) * sizeof(name));
        names[place] = name;
        count++;
    }
    return count;
}

/* Writes the key's line for one request field. The field's lines form a single list (RFC 9110,
 * 5.3), and spaces around commas have no meaning in any list, so they are dropped. */
static void put_field(struct vary_key_writer *writer, struct gb_http_text name,
                      gb_cache_field_fn field, void *arg)
{
    for (size_t i = 0; i < name.len; i++) {
        put_char(writer, gb_http_text_lower(name.at[i]));
    }
    size_t elements = 0;
    size_t number = 0;
    for (struct gb_http_text line = field(arg, name, 0); line.at != NULL;
         line = field(arg, name, ++number)) {
        struct gb_http_text element;
        while (gb_http_text_next(&line, &element)) {
            put_char(writer, elements == 0 ? ':' : ',');
            elements++;
            for (size_t i = 0; i < element.len; i++) {
                put_char(writer, element.at[i]);
            }
        }
    }
    if (number > 0 && elements == 0) {
        put_char(writer, ':'); /* an empty field differs from an absent field */
    }
    put_char(writer, '\n');
}

int64_t gb_cache_control_vary_key(struct gb_http_text vary, gb_cache_field_fn field, void *arg,
                                  char *out, size_t size)
{
    struct gb_http_text names[GB_CACHE_VARY_NAMES_MAX + 1];
    struct vary_key_writer writer = {.size = size};
    writer.out = out;
    int count = collect_names(vary, names);
    for (int i = 0; i < count; i++) {
        put_field(&writer, names[i], field, arg);
    }
    if (count < 0) {
        return count;
    }
    return writer.full ? -ENAMETOOLONG : (int64_t)writer.len;
}
