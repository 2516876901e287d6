/* Rate limits for recurring warnings in the log. */
#include "cluster/peer/complaint.h"

#include <string.h>

#include <xxhash.h>

static uint64_t hash_of(const char *text)
{
    return XXH3_64bits(text, strlen(text));
}

bool gb_complaint_raise(struct gb_complaint *warning, const char *cause, int64_t now_ms)
{
    uint64_t hash = hash_of(cause);
    bool repeats = warning->state == GB_COMPLAINT_STANDING && warning->cause == hash;
    int64_t interval_ms = repeats ? GB_COMPLAINT_REPEAT_MS : GB_COMPLAINT_CHANGE_MS;
    if (warning->state != GB_COMPLAINT_NONE && now_ms - warning->logged_ms < interval_ms) {
        return false;
    }
    *warning = (struct gb_complaint){GB_COMPLAINT_STANDING, now_ms, hash};
    return true;
}

bool gb_complaint_withdraw(struct gb_complaint *warning)
{
    bool was_active = warning->state == GB_COMPLAINT_STANDING;
    warning->state = was_active ? GB_COMPLAINT_WITHDRAWN : warning->state;
    return was_active;
}

bool gb_complaint_raise_among(struct gb_complaint warnings[GB_COMPLAINT_STRANGERS],
                              const char *text, int64_t now_ms)
{
    uint64_t hash = hash_of(text);
    struct gb_complaint *vacant = NULL;
    for (struct gb_complaint *at = warnings; at < warnings + GB_COMPLAINT_STRANGERS; at++) {
        if (at->state == GB_COMPLAINT_NONE || now_ms - at->logged_ms >= GB_COMPLAINT_REPEAT_MS) {
            vacant = at;
        } else if (at->cause == hash) {
            return false;
        }
    }
    return vacant != NULL && gb_complaint_raise(vacant, text, now_ms);
}
