/* Brings a DELETE or META record up to date: see refresh.h. */
#include "engine/log/refresh.h"

bool gb_refresh_record(struct gb_record *record, const struct gb_item *item)
{
    if (item == NULL || gb_item_ram_only(item)) {
        /* The log must hold no value for this key, so the record becomes a tombstone. The key was
         * deleted, or it expired under an updated expiry that must not be forgotten, or its newer
         * value is only in RAM. */
        const struct gb_record original = *record;
        *record = (struct gb_record){
            .type = GB_RECORD_DELETE, .key_len = original.key_len, .version = original.version};
        if (gb_record_is_member(&original)) {
            record->link = original.link;
            record->members = original.members;
            record->member = original.member;
        }
        return true;
    }
    /* A tombstone for a live key is obsolete, as is an update of a PUT that has been replaced. */
    if (record->type != GB_RECORD_META ||
        atomic_load_explicit(&item->sequence, memory_order_relaxed) != record->link) {
        return false;
    }
    /* Copy the current metadata: an older update that is moved after a newer one must not undo
     * it. */
    gb_item_fill_record(item, record);
    return true;
}
