/* Rate limits for recurring warnings in the log. */
#include "cluster/peer/warning.h"

#include <string.h>

#include <xxhash.h>

static uint64_t hash_of(const char *text)
{
    return XXH3_64bits(text, strlen(text));
}

bool gb_warning_raise(struct gb_warning *warning, const char *cause, int64_t now_ms)
{
    uint64_t hash = hash_of(cause);
    bool repeats = warning->state == GB_WARNING_ACTIVE && warning->cause_hash == hash;
    int64_t interval_ms = repeats ? GB_WARNING_REPEAT_MS : GB_WARNING_CHANGE_MS;
    if (warning->state != GB_WARNING_NONE && now_ms - warning->logged_ms < interval_ms) {
        return false;
    }
    *warning = (struct gb_warning){GB_WARNING_ACTIVE, now_ms, hash};
    return true;
}

bool gb_warning_clear(struct gb_warning *warning)
{
    bool was_active = warning->state == GB_WARNING_ACTIVE;
    warning->state = was_active ? GB_WARNING_CLEARED : warning->state;
    return was_active;
}

bool gb_warning_raise_in_table(struct gb_warning warnings[GB_WARNING_TABLE_SIZE], const char *text,
                               int64_t now_ms)
{
    uint64_t hash = hash_of(text);
    struct gb_warning *vacant = NULL;
    for (struct gb_warning *at = warnings; at < warnings + GB_WARNING_TABLE_SIZE; at++) {
        if (at->state == GB_WARNING_NONE || now_ms - at->logged_ms >= GB_WARNING_REPEAT_MS) {
            vacant = at;
        } else if (at->cause_hash == hash) {
            return false;
        }
    }
    return vacant != NULL && gb_warning_raise(vacant, text, now_ms);
}
