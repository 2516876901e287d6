/*
 * Finds the option that caused an error by matching option values against the message. See blame.h.
 */
#include "cli/serve/blame.h"

#include <string.h>

#include "base/explain.h"
#include "base/macros.h"

/* Returns the message without the prefix that the server puts before a path or an address. */
static const char *subject_of(const char *message)
{
    static const char *const prefixes[] = {"listen at ",
                                           "authentication file: ", "open store: ", "log "};
    for (size_t i = 0; i < GB_ARRAY_LEN(prefixes); i++) {
        if (strncmp(message, prefixes[i], strlen(prefixes[i])) == 0) {
            return message + strlen(prefixes[i]);
        }
    }
    return message;
}

/* Returns whether `subject` starts with the first `len` bytes of `text`, followed by a colon. */
static bool starts_with_label(const char *subject, const char *text, size_t len)
{
    return len > 0 && strncmp(subject, text, len) == 0 && subject[len] == ':';
}

/* Adds the option's name to the message if the message is about `text`, a value of the option
 * `row`. Returns whether it did. */
static bool blame_value(const struct gb_option *row, const char *text, struct goblin_error *error)
{
    const char *subject = subject_of(error->text);
    if (starts_with_label(subject, text, strlen(text))) {
        gb_explain_set(error, "--%s %s", row->name, subject);
        return true;
    }
    /* The value may hold several paths, as CHAIN:KEY or DIR,DIR. Try each path. */
    const char *part = text;
    do {
        size_t len = strcspn(part, strcmp(row->value, "CHAIN:KEY") == 0 ? ":" : ",");
        if (starts_with_label(subject, part, len)) {
            gb_explain_set(error, "--%s %.200s: %s", row->name, text, subject);
            return true;
        }
        part += len;
    } while (*part++ != '\0');
    return false;
}

void gb_blame_option(const struct gb_option *options, const void *settings,
                     struct goblin_error *error)
{
    /* The longest matching value wins, because the address "a" also matches a message about
     * "a:80". */
    const struct goblin_error original = *error;
    size_t best_len = 0;
    for (const struct gb_option *row = options; row->name != NULL; row++) {
        const void *member = (const char *)settings + row->offset;
        struct gb_option_list list = {.count = 0};
        if (row->kind == GB_OPTION_LIST) {
            memcpy(&list, member, sizeof(list));
        } else if (row->kind == GB_OPTION_TEXT || row->kind == GB_OPTION_NAME) {
            memcpy(&list.items[0], member, sizeof(list.items[0]));
            list.count = list.items[0] != NULL;
        }
        for (unsigned i = 0; i < list.count; i++) {
            struct goblin_error named = original;
            if (strlen(list.items[i]) >= best_len && blame_value(row, list.items[i], &named)) {
                best_len = strlen(list.items[i]);
                *error = named;
            }
        }
    }
}
