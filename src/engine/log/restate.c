/* Brings a DELETE or META record up to date. */
#include "engine/log/restate.h"

bool gb_restate_record(struct gb_record *record, const struct gb_item *item)
{
    if (item == NULL || gb_item_ram_only(item)) {
        /* Deleted, or expired by an expiry that must not be forgotten, or only RAM has a newer. */
        const struct gb_record was = *record;
        *record = (struct gb_record){
            .type = GB_RECORD_DELETE, .key_len = was.key_len, .version = was.version};
        if (gb_record_is_member(&was)) {
            record->link = was.link;
            record->members = was.members;
            record->member = was.member;
        }
        return true;
    }
    if (record->type != GB_RECORD_META ||
        atomic_load_explicit(&item->sequence, memory_order_relaxed) != record->link) {
        return false;
    }
    gb_item_tell(item, record); /* the last one counts, also when an earlier moves on behind it */
    return true;
}
