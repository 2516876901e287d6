/* Applies log entries to the data store, and stores placeholders for lost values: see data.h. */
#include "cluster/store/data.h"

#include <errno.h>

#include <goblin/stats.h>

#include "base/bits.h"

int gb_data_apply_entry(struct gb_data *data, enum gb_entry_type type, uint64_t term,
                        struct goblin_slice payload, struct gb_snapshot *at)
{
    struct gb_inbuf in = gb_codec_reader(payload);
    at->index++;
    at->term = term;
    if (type == GB_ENTRY_MEMBERS) {
        gb_effect_decode_members(&in, &at->members);
        at->members_index = at->index;
    } else if (type == GB_ENTRY_QUOTA) {
        gb_effect_decode_quota(&in, &at->quota);
    } else if (type == GB_ENTRY_EFFECTS) {
        gb_effect_decode_state(&in, &at->state);
    }
    if (data != NULL) {
        return gb_data_apply(data, &in);
    }
    return 0;
}

int gb_data_put_damaged(struct gb_data *data, struct goblin_slice key,
                        const struct goblin_info *info)
{
    static const unsigned char zeros[4 * GOBLIN_META_MAX];
    const struct goblin_put_options options = {
        .meta = {zeros, info->meta_len},
        .expires_ms = info->expires_ms,
        .version = info->version,
        .flags = info->flags,
        .marks = info->marks,
        .durability = GOBLIN_DURABILITY_NONE,
    };
    const struct gb_effect removal = {.kind = GB_EFFECT_DELETE, .key = key};
    struct goblin_writer *writer = NULL;
    /* The intact first pieces of this value may have arrived already; discard them. */
    gb_data_abort(&data->pieces);
    int rc = gb_data_apply_one(data, &removal);
    if (rc >= 0) {
        rc = goblin_writer_begin(&writer, data->store, key, info->size, &options);
    }
    if (rc >= 0) {
        rc = goblin_writer_mark_damaged(writer);
    }
    for (uint64_t at = 0; rc >= 0 && at < info->size; at += sizeof(zeros)) {
        rc = goblin_writer_write(writer, zeros, gb_min(sizeof(zeros), info->size - at));
    }
    if (rc < 0) {
        goblin_writer_abort(writer);
        return rc;
    }
    gb_data_update_totals(data, key, NULL, info);
    rc = goblin_writer_commit(writer, NULL);
    return rc < 0 ? rc : 0;
}

bool gb_data_is_starved(struct goblin *store, int error)
{
    /* Only an errno qualifies, not a GOBLIN_E code. */
    if (error >= 0 || error <= GOBLIN_ENOTSTORE) {
        return false;
    }
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    /* The read outage may have ended just now, so -EIO after any earlier read error counts too. */
    return stats.writes_failing == 0 &&
           (stats.reads_failing != 0 || (error == -EIO && stats.read_errors > 0));
}
