/* The Raft log in a store. An entry's term is its object's version and its type the marks. Its
 * flags hold the low half-word of its predecessor's term and, above that, how far it was ahead of
 * the last synced entry; so opening reads no payload. */
#include "cluster/store/journal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/store/data.h"

#define KEY_BYTES   9u
#define SLOTS_LEAST 64u
#define HALF_WORD   0xffffu

static const struct goblin_slice head_keys[2] = {{"head0", 5}, {"head1", 5}};
static const struct goblin_slice clock_key = {"clock", 5};
static const struct goblin_slice mark_key = {"synced", 6};

static struct goblin_slice key_of(unsigned char key[KEY_BYTES], uint64_t index)
{
    key[0] = 'e';
    gb_store_le64(key + 1, index);
    return (struct goblin_slice){key, KEY_BYTES};
}

static int sync_store(struct gb_journal *journal)
{
    int rc = goblin_sync(journal->store);
    return rc < 0 ? rc : 0;
}

/* ---- the head ------------------------------------------------------------------------------ */

static bool may_repeat(const struct gb_journal *journal, int rc)
{
    return gb_data_is_starved(journal->store, rc) && journal->wait != NULL &&
           journal->wait(journal->wait_arg);
}

static int put(struct gb_journal *journal, struct goblin_slice key, struct goblin_slice value,
               const struct goblin_put_options *options)
{
    int rc = 0;
    do {
        rc = goblin_put(journal->store, key, value, options, NULL);
    } while (may_repeat(journal, rc));
    return rc;
}

static int erase(struct gb_journal *journal, struct goblin_slice key)
{
    int rc = 0;
    do {
        rc = goblin_delete(journal->store, key, NULL);
    } while (may_repeat(journal, rc));
    return rc;
}

/* `cut_from`: entries from there on are being removed; 0: none. The two copies are synced one after
 * the other, so that one bad block cannot bring back an older vote. */
static int save(struct gb_journal *journal, uint64_t cut_from)
{
    const struct gb_journal_head *head = &journal->head;
    struct gb_outbuf out = {.data = NULL};
    gb_codec_put(&out, GB_CLUSTER_FORMAT, 1);
    gb_codec_put(&out, ++journal->serial, 8);
    gb_codec_put(&out, head->cluster_id, 8);
    gb_codec_put(&out, head->id, 8);
    gb_codec_put(&out, head->term, 8);
    gb_codec_put(&out, head->vote, 8);
    gb_codec_put(&out, journal->first, 8);
    gb_codec_put(&out, journal->synced, 8);
    journal->marked = journal->synced;
    gb_codec_put(&out, cut_from, 8);
    gb_codec_put(&out, head->data_is_empty, 1);
    gb_effect_encode_floor(&out, &head->floor);
    const struct goblin_put_options synced = {.durability = GOBLIN_DURABILITY_SYNCED};
    int rc = out.failed ? -ENOMEM : 0;
    for (unsigned i = 0; rc >= 0 && i < 2; i++) {
        rc = put(journal, head_keys[i], gb_codec_slice(&out), &synced);
    }
    gb_codec_free(&out);
    return rc < 0 ? rc : 0;
}

int gb_journal_save(struct gb_journal *journal)
{
    return save(journal, 0);
}

int gb_journal_create(struct goblin *store, const struct gb_journal_head *head)
{
    struct gb_journal journal = {
        .store = store, .head = *head, .first = head->floor.index + 1, .synced = head->floor.index};
    return save(&journal, 0);
}

/* Takes a copy of the head if it is newer than what has been read. */
static int load_head(struct gb_journal *journal, unsigned copy, uint64_t *cut_from)
{
    struct gb_effect object;
    int rc = gb_data_read_into(journal->reader, &journal->buffer, head_keys[copy], true, &object);
    if (rc != GOBLIN_OK) {
        return rc == GOBLIN_ECORRUPT ? 0 : rc;
    }
    struct gb_inbuf in = gb_codec_reader(object.value);
    if (gb_codec_get(&in, 1) != GB_CLUSTER_FORMAT) {
        return GOBLIN_EFORMAT;
    }
    uint64_t serial = gb_codec_get(&in, 8);
    if (serial <= journal->serial) {
        return 0;
    }
    struct gb_journal_head *head = &journal->head;
    journal->serial = serial;
    head->cluster_id = gb_codec_get(&in, 8);
    head->id = gb_codec_get(&in, 8);
    head->term = gb_codec_get(&in, 8);
    head->vote = gb_codec_get(&in, 8);
    journal->first = gb_codec_get(&in, 8);
    journal->synced = gb_codec_get(&in, 8);
    *cut_from = gb_codec_get(&in, 8);
    head->data_is_empty = gb_codec_get(&in, 1) != 0;
    gb_effect_decode_floor(&in, &head->floor);
    return gb_codec_is_done(&in) && journal->first > 0 ? 0 : GOBLIN_EFORMAT;
}

int gb_journal_put_clock(struct goblin *store, struct gb_journal_clock clock)
{
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    unsigned char bytes[16];
    gb_store_le64(bytes, (uint64_t)clock.offset_ms);
    gb_store_le64(bytes + 8, clock.term);
    int rc = goblin_put(store, clock_key, (struct goblin_slice){bytes, 16}, &options, NULL);
    return rc < 0 ? rc : 0;
}

/* A node of format 1 has none: its wall clock counts, as of its last term. */
static int load_clock(struct gb_journal *journal)
{
    struct gb_effect object;
    journal->clock = (struct gb_journal_clock){.term = journal->head.term};
    int rc = gb_data_read_into(journal->reader, &journal->buffer, clock_key, true, &object);
    if (rc != GOBLIN_OK) {
        return rc == GOBLIN_ECORRUPT ? 0 : rc;
    }
    struct gb_inbuf in = gb_codec_reader(object.value);
    int64_t offset_ms = (int64_t)gb_codec_get(&in, 8);
    bool valid = offset_ms >= -GB_TIME_MS_MAX && offset_ms <= GB_TIME_MS_MAX;
    journal->clock = (struct gb_journal_clock){valid ? offset_ms : 0, gb_codec_get(&in, 8)};
    return 0;
}

/* A mark counts only with the head that it follows: a later one may have cut entries off. */
int gb_journal_mark(struct gb_journal *journal)
{
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    unsigned char bytes[16];
    gb_store_le64(bytes, journal->serial);
    gb_store_le64(bytes + 8, journal->synced);
    journal->marked = journal->synced;
    int rc = put(journal, mark_key, (struct goblin_slice){bytes, 16}, &options);
    return rc < 0 ? rc : 0;
}

static int load_mark(struct gb_journal *journal)
{
    struct gb_effect object;
    int rc = gb_data_read_into(journal->reader, &journal->buffer, mark_key, true, &object);
    if (rc != GOBLIN_OK) {
        return rc == GOBLIN_ECORRUPT ? 0 : rc;
    }
    struct gb_inbuf in = gb_codec_reader(object.value);
    if (gb_codec_get(&in, 8) == journal->serial) {
        journal->synced = gb_max(journal->synced, gb_codec_get(&in, 8));
    }
    return 0;
}

/* ---- slots --------------------------------------------------------------------------------- */

static int add_slot(struct gb_journal *journal, const struct gb_journal_slot *slot)
{
    if (journal->last + 1 - journal->first == journal->slot_count) {
        uint64_t count = gb_max(2 * journal->slot_count, SLOTS_LEAST);
        struct gb_journal_slot *slots = calloc(count, sizeof(*slots));
        if (slots == NULL) {
            return -ENOMEM;
        }
        for (uint64_t index = journal->first; index <= journal->last; index++) {
            slots[index & (count - 1)] = *gb_journal_slot(journal, index);
        }
        free(journal->slots);
        journal->slots = slots;
        journal->slot_count = count;
    }
    *gb_journal_slot(journal, ++journal->last) = *slot;
    journal->bytes += gb_journal_cost(slot->len);
    return 0;
}

static void uncache(struct gb_journal *journal, uint64_t index)
{
    struct gb_journal_slot *slot = gb_journal_slot(journal, index);
    journal->cached_bytes -= slot->cached != NULL ? slot->len : 0;
    free(slot->cached);
    slot->cached = NULL;
}

static int remove_entries(struct gb_journal *journal, uint64_t from, uint64_t end)
{
    int rc = 0;
    for (uint64_t index = from; index < end; index++) {
        unsigned char key[KEY_BYTES];
        uncache(journal, index);
        journal->bytes -= gb_journal_cost(gb_journal_slot(journal, index)->len);
        rc = rc < 0 ? rc : erase(journal, key_of(key, index));
    }
    return rc < 0 ? rc : 0;
}

/* ---- opening ------------------------------------------------------------------------------- */

static bool stat_entry(struct gb_journal *journal, uint64_t index, struct goblin_info *info)
{
    unsigned char key[KEY_BYTES];
    return goblin_stat(journal->store, key_of(key, index), info) == GOBLIN_OK;
}

/* A node reads all changes of the members when it starts, so a damaged one counts as a gap. */
static bool is_usable(struct gb_journal *journal, uint64_t index)
{
    unsigned char key[KEY_BYTES];
    struct goblin_info info;
    struct gb_effect object;
    return stat_entry(journal, index, &info) &&
           (info.marks != GB_ENTRY_MEMBERS ||
            gb_data_read_into(journal->reader, &journal->buffer, key_of(key, index), true,
                              &object) != GOBLIN_ECORRUPT);
}

/* Finds the run of entries around the floor. A gap below the floor only costs history. */
static int load_entries(struct gb_journal *journal, uint64_t cut_from)
{
    struct goblin_info info;
    uint64_t first = journal->head.floor.index + 1;
    while (first > journal->first && is_usable(journal, first - 1)) {
        first--;
    }
    journal->first = first;
    journal->last = first - 1;
    int rc = 0;
    while (rc == 0 && journal->last + 1 != cut_from &&
           stat_entry(journal, journal->last + 1, &info)) {
        uint64_t before = gb_journal_term(journal, journal->last);
        if (before != 0 && (before & HALF_WORD) != (info.flags & HALF_WORD)) {
            return GOBLIN_ECORRUPT;
        }
        const struct gb_journal_slot slot = {.term = info.version,
                                             .len = (uint32_t)info.size,
                                             .type = (enum gb_entry_type)info.marks};
        rc = add_slot(journal, &slot);
    }
    return rc;
}

struct strays {
    struct gb_journal *journal;
    uint64_t cut_from;
    bool remove;
};

/* An entry outside the run. It may know that an entry in the gap before it had been synced. */
static int visit_stray(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    const struct strays *strays = arg;
    struct gb_journal *journal = strays->journal;
    uint64_t index = key.len == KEY_BYTES ? gb_load_le64((const char *)key.data + 1) : 0;
    if (index == 0 || (index >= journal->first && index <= journal->last)) {
        return 0;
    }
    if (strays->remove) {
        int rc = goblin_delete(journal->store, key, NULL);
        return rc < 0 ? rc : 0;
    }
    uint64_t ahead = info->flags >> 16;
    if (ahead < HALF_WORD && (strays->cut_from == 0 || index < strays->cut_from)) {
        journal->synced = gb_max(journal->synced, index - gb_min(index, ahead));
    }
    return 0;
}

int gb_journal_drop_tail(struct gb_journal *journal)
{
    struct strays strays = {.journal = journal, .remove = true};
    uint64_t cursor = 0;
    int rc = goblin_iterate(journal->store, &cursor, 0, visit_stray, &strays);
    rc = rc < 0 ? rc : sync_store(journal);
    journal->synced = journal->last;
    journal->cached_from = journal->last + 1;
    return rc < 0 ? rc : save(journal, 0);
}

int gb_journal_init(struct gb_journal *journal, struct goblin *store, uint64_t cache_limit_bytes)
{
    const struct goblin_reader_options options = {.buffers = 2, .requests = 2};
    struct strays strays = {.journal = journal};
    uint64_t cursor = 0;
    *journal = (struct gb_journal){.store = store, .cache_limit_bytes = cache_limit_bytes};
    int rc = goblin_reader_create(&journal->reader, store, &options);
    rc = rc < 0 ? rc : load_head(journal, 0, &strays.cut_from);
    rc = rc < 0 ? rc : load_head(journal, 1, &strays.cut_from);
    rc = rc >= 0 && journal->serial == 0 ? GOBLIN_ECORRUPT : rc;
    rc = rc < 0 ? rc : load_mark(journal);
    rc = rc < 0 ? rc : load_clock(journal);
    rc = rc < 0 ? rc : load_entries(journal, strays.cut_from);
    rc = rc < 0 ? rc : goblin_iterate(store, &cursor, 0, visit_stray, &strays);
    rc = rc >= 0 && journal->synced > journal->last ? GOBLIN_ECORRUPT : rc;
    return rc < 0 ? rc : gb_journal_drop_tail(journal);
}

void gb_journal_fini(struct gb_journal *journal)
{
    for (uint64_t i = 0; i < journal->slot_count; i++) {
        free(journal->slots[i].cached);
    }
    free(journal->slots);
    goblin_reader_destroy(journal->reader);
    gb_codec_free(&journal->buffer);
    *journal = (struct gb_journal){.store = NULL};
}

/* ---- entries ------------------------------------------------------------------------------- */

uint64_t gb_journal_term(const struct gb_journal *journal, uint64_t index)
{
    if (index >= journal->first && index <= journal->last) {
        return gb_journal_slot(journal, index)->term;
    }
    return index == journal->head.floor.index ? journal->head.floor.term : 0;
}

int gb_journal_read(struct gb_journal *journal, uint64_t index, struct gb_message_entry *entry)
{
    const struct gb_journal_slot *slot = gb_journal_slot(journal, index);
    *entry = (struct gb_message_entry){slot->type, slot->term, {slot->cached, slot->len}};
    if (gb_journal_is_cached(journal, index)) {
        return 0;
    }
    unsigned char key[KEY_BYTES];
    struct gb_effect object;
    int rc =
        gb_data_read_into(journal->reader, &journal->buffer, key_of(key, index), true, &object);
    if (rc != GOBLIN_OK) {
        return rc < 0 ? rc : GOBLIN_ECORRUPT;
    }
    entry->payload = object.value;
    return 0;
}

static void cache(struct gb_journal *journal, struct goblin_slice payload)
{
    struct gb_journal_slot *slot = gb_journal_slot(journal, journal->last);
    slot->cached = payload.len > 0 ? malloc(payload.len) : NULL;
    if (slot->cached != NULL) {
        memcpy(slot->cached, payload.data, payload.len);
        journal->cached_bytes += payload.len;
    }
    journal->cached_from = gb_max(gb_min(journal->cached_from, journal->last), journal->first);
    while (journal->cached_bytes > journal->cache_limit_bytes &&
           journal->cached_from < journal->last) {
        uncache(journal, journal->cached_from++);
    }
}

int gb_journal_append(struct gb_journal *journal, const struct gb_message_entry *entry)
{
    uint64_t index = journal->last + 1;
    uint64_t ahead = gb_min(index - journal->synced, HALF_WORD);
    const struct goblin_put_options options = {
        .version = entry->term,
        .flags = (uint32_t)(ahead << 16 | (gb_journal_term(journal, journal->last) & HALF_WORD)),
        .marks = (uint8_t)entry->type,
        .durability = GOBLIN_DURABILITY_NONE,
    };
    const struct gb_journal_slot slot = {
        .term = entry->term, .len = (uint32_t)entry->payload.len, .type = entry->type};
    unsigned char key[KEY_BYTES];
    int rc = put(journal, key_of(key, index), entry->payload, &options);
    rc = rc < 0 ? rc : add_slot(journal, &slot);
    if (rc == 0) {
        cache(journal, entry->payload);
    }
    return rc;
}

/* The head announces the cut first: a crash may keep any of the deletes and lose the others. */
int gb_journal_cut(struct gb_journal *journal, uint64_t index)
{
    journal->synced = gb_min(journal->synced, index - 1);
    int rc = save(journal, index);
    rc = rc < 0 ? rc : remove_entries(journal, index, journal->last + 1);
    journal->last = index - 1;
    rc = rc < 0 ? rc : sync_store(journal);
    return rc < 0 ? rc : save(journal, 0);
}

int gb_journal_trim(struct gb_journal *journal, uint64_t first)
{
    uint64_t from = journal->first;
    journal->first = first;
    int rc = save(journal, 0);
    return rc < 0 ? rc : remove_entries(journal, from, first);
}

int gb_journal_restart(struct gb_journal *journal, const struct gb_snapshot *floor)
{
    uint64_t from = journal->first;
    uint64_t end = journal->last + 1;
    journal->head.floor = *floor;
    journal->first = floor->index + 1;
    journal->last = journal->synced = floor->index;
    int rc = save(journal, journal->first);
    rc = rc < 0 ? rc : remove_entries(journal, from, end);
    rc = rc < 0 ? rc : sync_store(journal);
    return rc < 0 ? rc : save(journal, 0);
}
