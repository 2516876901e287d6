/* Error messages: see explain.h. */
#include "base/explain.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/bits.h"
#include "base/units.h"

void gb_explain_vset(struct goblin_error *error, const char *format, va_list arguments)
{
    if (error == NULL) {
        return;
    }
    int saved_errno = errno;
    struct goblin_error next = {{0}}; /* the arguments may point into *error */
    (void)vsnprintf(next.text, sizeof(next.text), format, arguments);
    *error = next;
    errno = saved_errno;
}

void gb_explain_set(struct goblin_error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    gb_explain_vset(error, format, arguments);
    va_end(arguments);
}

int gb_explain_fail(struct goblin_error *error, int code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    gb_explain_vset(error, format, arguments);
    va_end(arguments);
    return code;
}

int gb_explain_option(struct goblin_error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    gb_explain_vset(error, format, arguments);
    va_end(arguments);
    return GOBLIN_EOPTION;
}

void gb_explain_wrap(struct goblin_error *error, const char *format, ...)
{
    if (error == NULL) {
        return;
    }
    struct goblin_error context;
    va_list arguments;
    va_start(arguments, format);
    gb_explain_vset(&context, format, arguments);
    va_end(arguments);
    gb_explain_set(error, "%s%s%s", context.text, error->text[0] == '\0' ? "" : ": ", error->text);
}

void gb_explain_replace(struct goblin_error *error, const char *old, const char *replacement)
{
    const char *at = error != NULL ? strstr(error->text, old) : NULL;
    if (at != NULL) {
        gb_explain_set(error, "%.*s%s%s", (int)(at - error->text), error->text, replacement,
                       at + strlen(old));
    }
}

void gb_explain_scrub(struct goblin_error *error)
{
    for (size_t i = 0; error != NULL && error->text[i] != '\0'; i++) {
        if ((unsigned char)error->text[i] < ' ' || error->text[i] == '\x7f') {
            error->text[i] = error->text[i] == '\t' ? ' ' : '?';
        }
    }
}

/* Returns the text of the amount of memory and sets *len, or returns NULL. */
static const char *find_amount(const struct goblin_error *error, int *len)
{
    const char *at = error != NULL ? strstr(error->text, GB_EXPLAIN_MEMORY) : NULL;
    at = at != NULL ? at + strlen(GB_EXPLAIN_MEMORY) : NULL;
    *len = at != NULL ? (int)strspn(at, "0123456789KMGT") : 0;
    return at;
}

uint64_t gb_explain_needed_memory(const struct goblin_error *error)
{
    char amount[GB_UNITS_TEXT];
    uint64_t bytes = 0;
    int len = 0;
    const char *at = find_amount(error, &len);
    (void)snprintf(amount, sizeof(amount), "%.*s", len, at != NULL ? at : "");
    return gb_units_parse_size(amount, &bytes) == 0 ? bytes : 0;
}

void gb_explain_set_needed_memory(struct goblin_error *error, uint64_t memory_bytes)
{
    char amount[GB_UNITS_TEXT];
    int len = 0;
    const char *at = find_amount(error, &len);
    if (at != NULL) {
        (void)gb_units_format_size_exact(amount, sizeof(amount), gb_align_up(memory_bytes, GB_MIB));
        gb_explain_set(error, "%.*s%s%s", (int)(at - error->text), error->text, amount, at + len);
    }
}
