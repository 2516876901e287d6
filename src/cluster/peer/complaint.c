/* Rate limits for the log's lines about connections. */
#include "cluster/peer/complaint.h"

#include <string.h>

#include <xxhash.h>

static uint64_t hash_of(const char *text)
{
    return XXH3_64bits(text, strlen(text));
}

bool gb_complaint_raise(struct gb_complaint *complaint, const char *cause, int64_t now_ms)
{
    uint64_t hash = hash_of(cause);
    bool repeats = complaint->state == GB_COMPLAINT_STANDING && complaint->cause == hash;
    int64_t gap_ms = repeats ? GB_COMPLAINT_REPEAT_MS : GB_COMPLAINT_CHANGE_MS;
    if (complaint->state != GB_COMPLAINT_NONE && now_ms - complaint->logged_ms < gap_ms) {
        return false;
    }
    *complaint = (struct gb_complaint){GB_COMPLAINT_STANDING, now_ms, hash};
    return true;
}

bool gb_complaint_withdraw(struct gb_complaint *complaint)
{
    bool stood = complaint->state == GB_COMPLAINT_STANDING;
    complaint->state = stood ? GB_COMPLAINT_WITHDRAWN : complaint->state;
    return stood;
}

bool gb_complaint_raise_among(struct gb_complaint complaints[GB_COMPLAINT_STRANGERS],
                              const char *text, int64_t now_ms)
{
    uint64_t hash = hash_of(text);
    struct gb_complaint *vacant = NULL;
    for (struct gb_complaint *at = complaints; at < complaints + GB_COMPLAINT_STRANGERS; at++) {
        if (at->state == GB_COMPLAINT_NONE || now_ms - at->logged_ms >= GB_COMPLAINT_REPEAT_MS) {
            vacant = at;
        } else if (at->cause == hash) {
            return false;
        }
    }
    return vacant != NULL && gb_complaint_raise(vacant, text, now_ms);
}
