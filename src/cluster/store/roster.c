/*
 * Loads and saves the roster, a node's record of its own and the other members' incarnations. It is
 * stored in two copies in the journal's store: see roster.h.
 */
#include "cluster/store/roster.h"

#include <errno.h>

#include "base/assert.h"
#include "cluster/store/data.h"

#define ROSTER_FORMAT 2u

static const struct goblin_slice keys[2] = {{"roster0", 7}, {"roster1", 7}};

/* Loads one copy, if it belongs to the journal's cluster and is newer than the copy loaded so far.
 * A missing or damaged copy is not an error. */
static int load_copy(struct gb_roster *roster, struct gb_journal *journal, unsigned copy)
{
    struct gb_effect object;
    int rc = gb_data_read_into(journal->reader, &journal->buffer, keys[copy], true, &object);
    if (rc != GOBLIN_OK) {
        return rc < 0 && rc != GOBLIN_ECORRUPT ? rc : 0;
    }
    struct gb_inbuf in = gb_codec_reader(object.value);
    if (gb_codec_get(&in, 1) != ROSTER_FORMAT) {
        return GOBLIN_EFORMAT;
    }
    uint64_t serial = gb_codec_get(&in, 8);
    if (gb_codec_get(&in, 8) != journal->head.cluster_id || serial <= roster->serial) {
        return 0;
    }
    *roster = (struct gb_roster){.serial = serial, .incarnation = gb_codec_get(&in, 8)};
    roster->standing = (enum gb_standing)gb_codec_get_bounded(&in, 1, GB_STANDING_ROLLED_BACK);
    while (roster->count < GB_ROSTER_MAX &&
           gb_roster_next_entry(&in, &roster->list[roster->count])) {
        roster->count++;
    }
    return gb_codec_is_done(&in) ? 0 : GOBLIN_EFORMAT;
}

int gb_roster_load(struct gb_roster *roster, struct gb_journal *journal)
{
    *roster = (struct gb_roster){.serial = 0};
    int rc = load_copy(roster, journal, 0);
    if (rc < 0) {
        return rc;
    }
    return load_copy(roster, journal, 1);
}

int gb_roster_save(struct gb_roster *roster, struct goblin *store, uint64_t cluster_id)
{
    GB_DEV_ASSERT(roster->count <= GB_ROSTER_MAX);
    struct gb_outbuf out = {.data = NULL};
    gb_codec_put(&out, ROSTER_FORMAT, 1);
    gb_codec_put(&out, ++roster->serial, 8);
    gb_codec_put(&out, cluster_id, 8);
    gb_codec_put(&out, roster->incarnation, 8);
    gb_codec_put(&out, roster->standing, 1);
    for (unsigned i = 0; i < roster->count; i++) {
        gb_roster_put_entry(&out, &roster->list[i]);
    }
    const struct goblin_put_options synced = {.durability = GOBLIN_DURABILITY_SYNCED};
    int rc = out.failed ? -ENOMEM : 0;
    for (unsigned i = 0; rc >= 0 && i < 2; i++) {
        rc = goblin_put(store, keys[i], gb_codec_slice(&out), &synced, NULL);
    }
    gb_codec_free(&out);
    return rc < 0 ? rc : 0;
}

bool gb_roster_is_recreated(const struct gb_roster *roster, uint64_t own_id)
{
    for (unsigned i = 0; i < roster->count; i++) {
        const struct gb_roster_entry *entry = &roster->list[i];
        if (entry->id == own_id && entry->known && entry->incarnation != roster->incarnation) {
            return true;
        }
    }
    return false;
}
