/* Entries of the log, applied to the data store. */
#include "cluster/store/data.h"

int gb_data_apply_entry(struct gb_data *data, enum gb_entry_type type, uint64_t term,
                        struct goblin_slice payload, struct gb_floor *at)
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
    return data != NULL ? gb_data_apply(data, &in) : 0;
}
