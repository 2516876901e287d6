/* Error messages: see explain.h. */
#include "base/explain.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

void gb_explain_vset(struct goblin_error *error, const char *format, va_list arguments)
{
    if (error == NULL) {
        return;
    }
    int saved_errno = errno;
    struct goblin_error next = {}; /* the arguments may point into *error */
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
