/*
 * Keeps the Raft log in a Goblin store: see journal.h.
 *
 * Problem: Raft needs a log without gaps, but the store holds independent objects, and a crash may
 * keep any subset of the unsynced puts and deletes. A gap that a crash left is harmless, and the
 * entries after it can be dropped. A gap among synced entries is damage, because the node may have
 * acknowledged them. Opening the journal must distinguish the two kinds of gap.
 *
 * Method: An entry's attributes describe it, so opening reads no payloads except member lists. The
 * object's version is the entry's term, and its marks are the entry's type. The low 16 bits of its
 * flags are the low bits of the previous entry's term. The high 16 bits give its distance from the
 * last synced entry at the time of the append. Opening loads the consecutive entries around the
 * snapshot; all others are "orphans". The head, the sync mark and the flags of the orphans each
 * give a lower bound for the synced index. If a bound is beyond the last loaded entry, the journal
 * is damaged. Otherwise the orphans are deleted.
 *
 * Invariants: first - 1 <= snapshot index <= last, and synced <= last. Before entries are removed
 * from the end of the log, the head records the index at which the removal starts
 * (`truncate_from`), so that a crash cannot bring some of them back.
 */
#include "cluster/store/journal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/store/data.h"

#define KEY_BYTES   9u
#define SLOTS_MIN   64u
#define LOW_16_BITS 0xffffu

static const struct goblin_slice head_keys[2] = {{"head0", 5}, {"head1", 5}};
static const struct goblin_slice clock_key = {"clock", 5};
static const struct goblin_slice copy_key = {"copy", 4};
static const struct goblin_slice mark_key = {"synced", 6};

static struct goblin_slice entry_key(unsigned char key[KEY_BYTES], uint64_t index)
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

/* Returns whether to repeat a write that returned `rc`. May wait in the owner's callback. */
static bool should_retry(const struct gb_journal *journal, int rc)
{
    return gb_data_is_starved(journal->store, rc) && journal->wait != NULL &&
           journal->wait(journal->wait_arg);
}

static int put_with_retry(struct gb_journal *journal, struct goblin_slice key,
                          struct goblin_slice value, const struct goblin_put_options *options)
{
    int rc = 0;
    do {
        rc = goblin_put(journal->store, key, value, options, NULL);
    } while (should_retry(journal, rc));
    return rc;
}

static int delete_with_retry(struct gb_journal *journal, struct goblin_slice key)
{
    int rc = 0;
    do {
        rc = goblin_delete(journal->store, key, NULL);
    } while (should_retry(journal, rc));
    return rc;
}

/* Writes both copies of the head. `truncate_from` is the index from which entries are about to be
 * removed, or 0. Each copy is synced before the next is written, so that one bad block cannot bring
 * back an older vote. */
static int save_head(struct gb_journal *journal, uint64_t truncate_from)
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
    gb_codec_put(&out, truncate_from, 8);
    gb_codec_put(&out, head->data_is_empty, 1);
    gb_effect_encode_snapshot(&out, &head->snapshot);
    const struct goblin_put_options synced = {.durability = GOBLIN_DURABILITY_SYNCED};
    int rc = out.failed ? -ENOMEM : 0;
    for (unsigned i = 0; rc >= 0 && i < 2; i++) {
        rc = put_with_retry(journal, head_keys[i], gb_codec_slice(&out), &synced);
    }
    gb_codec_free(&out);
    return rc < 0 ? rc : 0;
}

int gb_journal_save(struct gb_journal *journal)
{
    return save_head(journal, 0);
}

int gb_journal_create(struct goblin *store, const struct gb_journal_head *head)
{
    struct gb_journal journal = {.store = store,
                                 .head = *head,
                                 .first = head->snapshot.index + 1,
                                 .synced = head->snapshot.index};
    return save_head(&journal, 0);
}

/* Loads one copy of the head, if it is newer than the copy loaded so far. A missing or damaged copy
 * is not an error. Returns a negative error, or a non-negative value otherwise. */
static int load_head(struct gb_journal *journal, unsigned copy, uint64_t *truncate_from)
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
    *truncate_from = gb_codec_get(&in, 8);
    head->data_is_empty = gb_codec_get(&in, 1) != 0;
    gb_effect_decode_snapshot(&in, &head->snapshot);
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

/* Loads the saved clock. A node of format 1 has none. Without one, the wall clock counts as cluster
 * time, as of the node's last term. */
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

/* The mark includes the head's serial number and is valid only with that head, because a later head
 * may have truncated the log. */
int gb_journal_mark_synced(struct gb_journal *journal)
{
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    unsigned char bytes[16];
    gb_store_le64(bytes, journal->serial);
    gb_store_le64(bytes + 8, journal->synced);
    journal->marked = journal->synced;
    int rc = put_with_retry(journal, mark_key, (struct goblin_slice){bytes, 16}, &options);
    return rc < 0 ? rc : 0;
}

/* Raises `synced` to the index in the sync mark, if the mark belongs to the current head. */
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

/* The attributes hold all of it, so no read can fail. */
int gb_journal_put_copy(struct gb_journal *journal, struct gb_journal_copy copy)
{
    const struct goblin_put_options options = {
        .version = copy.index, .flags = copy.sections, .durability = GOBLIN_DURABILITY_SYNCED};
    int rc;
    if (copy.sections > 0) {
        rc = put_with_retry(journal, copy_key, GOBLIN_LITERAL(""), &options);
    } else {
        rc = delete_with_retry(journal, copy_key);
    }
    return rc < 0 ? rc : 0;
}

struct gb_journal_copy gb_journal_get_copy(const struct gb_journal *journal)
{
    struct goblin_info info;
    if (goblin_stat(journal->store, copy_key, &info) != GOBLIN_OK) {
        return (struct gb_journal_copy){.sections = 0};
    }
    return (struct gb_journal_copy){.index = info.version, .sections = info.flags};
}

/* ---- slots --------------------------------------------------------------------------------- */

/* Adds the slot for entry last + 1, and doubles the ring if it is full. Returns 0 or -ENOMEM. */
static int add_slot(struct gb_journal *journal, const struct gb_journal_slot *slot)
{
    GB_DEV_ASSERT(journal->last + 1 - journal->first <= journal->slot_count);
    if (journal->last + 1 - journal->first == journal->slot_count) {
        uint64_t count = gb_max(2 * journal->slot_count, SLOTS_MIN);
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

static void uncache_entry(struct gb_journal *journal, uint64_t index)
{
    struct gb_journal_slot *slot = gb_journal_slot(journal, index);
    GB_DEV_ASSERT(slot->cached == NULL || journal->cached_bytes >= slot->len);
    journal->cached_bytes -= slot->cached != NULL ? slot->len : 0;
    free(slot->cached);
    slot->cached = NULL;
}

/* Deletes the entries in [from, end) without syncing. The caller updates `first` or `last`. */
static int remove_entries(struct gb_journal *journal, uint64_t from, uint64_t end)
{
    int rc = 0;
    for (uint64_t index = from; index < end; index++) {
        unsigned char key[KEY_BYTES];
        uncache_entry(journal, index);
        GB_DEV_ASSERT(journal->bytes >= gb_journal_cost(gb_journal_slot(journal, index)->len));
        journal->bytes -= gb_journal_cost(gb_journal_slot(journal, index)->len);
        if (rc >= 0) {
            rc = delete_with_retry(journal, entry_key(key, index));
        }
    }
    return rc < 0 ? rc : 0;
}

/* ---- opening ------------------------------------------------------------------------------- */

static bool stat_entry(struct gb_journal *journal, uint64_t index, struct goblin_info *info)
{
    unsigned char key[KEY_BYTES];
    return goblin_stat(journal->store, entry_key(key, index), info) == GOBLIN_OK;
}

/* Returns whether the entry exists. A node reads all member lists when it starts, so a damaged
 * member list counts as missing. */
static bool is_usable(struct gb_journal *journal, uint64_t index)
{
    unsigned char key[KEY_BYTES];
    struct goblin_info info;
    struct gb_effect object;
    return stat_entry(journal, index, &info) &&
           (info.marks != GB_ENTRY_MEMBERS ||
            gb_data_read_into(journal->reader, &journal->buffer, entry_key(key, index), true,
                              &object) != GOBLIN_ECORRUPT);
}

/* Sets `first` and `last` to the consecutive entries around the snapshot, and fills their slots. A
 * gap before the snapshot only shortens the history, since those entries are already applied. */
static int load_entries(struct gb_journal *journal, uint64_t truncate_from)
{
    struct goblin_info info;
    uint64_t first = journal->head.snapshot.index + 1;
    while (first > journal->first && is_usable(journal, first - 1)) {
        first--;
    }
    journal->first = first;
    journal->last = first - 1;
    int rc = 0;
    while (rc == 0 && journal->last + 1 != truncate_from &&
           stat_entry(journal, journal->last + 1, &info)) {
        /* The entry must have been appended after an entry of the term that now precedes it. */
        uint64_t previous_term = gb_journal_term(journal, journal->last);
        if (previous_term != 0 && (previous_term & LOW_16_BITS) != (info.flags & LOW_16_BITS)) {
            return GOBLIN_ECORRUPT;
        }
        const struct gb_journal_slot slot = {.term = info.version,
                                             .len = (uint32_t)info.size,
                                             .type = (enum gb_entry_type)info.marks};
        rc = add_slot(journal, &slot);
    }
    return rc;
}

/* The argument of visit_orphan. */
struct orphan_scan {
    struct gb_journal *journal;
    uint64_t truncate_from;
    /* True: delete the orphans. False: only derive `synced` from them. */
    bool remove;
};

/* Called for each object in the store; acts only on entries outside [first, last]. Either deletes
 * the orphan, or raises `synced` to the index that was synced when the orphan was appended. That
 * may prove that a missing entry before the orphan had been synced. */
static int visit_orphan(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    const struct orphan_scan *orphan_scan = arg;
    struct gb_journal *journal = orphan_scan->journal;
    uint64_t index = key.len == KEY_BYTES ? gb_load_le64((const char *)key.data + 1) : 0;
    if (index == 0 || (index >= journal->first && index <= journal->last)) {
        return 0;
    }
    if (orphan_scan->remove) {
        int rc = goblin_delete(journal->store, key, NULL);
        return rc < 0 ? rc : 0;
    }
    /* A saturated distance proves nothing, nor does an entry that was being truncated. */
    uint64_t distance = info->flags >> 16;
    if (distance < LOW_16_BITS &&
        (orphan_scan->truncate_from == 0 || index < orphan_scan->truncate_from)) {
        journal->synced = gb_max(journal->synced, index - gb_min(index, distance));
    }
    return 0;
}

/* Loads the archive, and keeps it if its last entry is also in the journal or directly before
 * it. */
static int load_archive(struct gb_journal *journal)
{
    struct gb_archive *archive = &journal->archive;
    *archive = (struct gb_archive){.store = journal->store, .reader = journal->reader};
    int rc = gb_archive_load(archive, journal->last);
    const struct gb_archive_bundle *end = gb_archive_find(archive, gb_archive_last(archive));
    if (rc == 0 && end != NULL &&
        (end->last + 1 < journal->first || gb_journal_term(journal, end->last) != end->term)) {
        gb_archive_clear(archive);
    }
    return rc;
}

int gb_journal_drop_tail(struct gb_journal *journal)
{
    struct orphan_scan orphan_scan = {.journal = journal, .remove = true};
    uint64_t cursor = 0;
    int rc = goblin_iterate(journal->store, &cursor, 0, visit_orphan, &orphan_scan);
    if (rc >= 0) {
        rc = load_archive(journal);
    }
    if (rc >= 0) {
        rc = sync_store(journal);
    }
    journal->synced = journal->last;
    journal->cached_from = journal->last + 1;
    if (rc < 0) {
        return rc;
    }
    return save_head(journal, 0);
}

int gb_journal_init(struct gb_journal *journal, struct goblin *store, uint64_t cache_limit_bytes)
{
    const struct goblin_reader_options options = {.buffers = 2, .requests = 2};
    struct orphan_scan orphan_scan = {.journal = journal};
    uint64_t cursor = 0;
    *journal = (struct gb_journal){.store = store, .cache_limit_bytes = cache_limit_bytes};
    int rc = goblin_reader_create(&journal->reader, store, &options);
    if (rc >= 0) {
        rc = load_head(journal, 0, &orphan_scan.truncate_from);
    }
    if (rc >= 0) {
        rc = load_head(journal, 1, &orphan_scan.truncate_from);
    }
    rc = rc >= 0 && journal->serial == 0 ? GOBLIN_ECORRUPT : rc;
    if (rc >= 0) {
        rc = load_mark(journal);
    }
    if (rc >= 0) {
        rc = load_clock(journal);
    }
    if (rc >= 0) {
        rc = load_entries(journal, orphan_scan.truncate_from);
    }
    /* Look for evidence that entries after `last` were synced, before anything is deleted. */
    if (rc >= 0) {
        rc = goblin_iterate(store, &cursor, 0, visit_orphan, &orphan_scan);
    }
    rc = rc >= 0 && journal->synced > journal->last ? GOBLIN_ECORRUPT : rc;
    if (rc < 0) {
        return rc;
    }
    return gb_journal_drop_tail(journal);
}

void gb_journal_fini(struct gb_journal *journal)
{
    for (uint64_t i = 0; i < journal->slot_count; i++) {
        free(journal->slots[i].cached);
    }
    free(journal->slots);
    gb_archive_fini(&journal->archive);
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
    if (index == journal->head.snapshot.index) {
        return journal->head.snapshot.term;
    }
    const struct gb_archive_bundle *bundle = gb_archive_find(&journal->archive, index);
    return bundle != NULL ? bundle->term : 0;
}

int gb_journal_read(struct gb_journal *journal, uint64_t index, struct gb_message_entry *entry)
{
    /* Prefer the archive, in which one read brings many entries. */
    if (!gb_journal_is_cached(journal, index)) {
        int rc = gb_archive_read(&journal->archive, index, &journal->buffer, entry);
        if (rc == 0 || index < journal->first) {
            return rc;
        }
    }
    const struct gb_journal_slot *slot = gb_journal_slot(journal, index);
    *entry = (struct gb_message_entry){slot->type, slot->term, {slot->cached, slot->len}};
    if (gb_journal_is_cached(journal, index)) {
        return 0;
    }
    unsigned char key[KEY_BYTES];
    struct gb_effect object;
    int rc =
        gb_data_read_into(journal->reader, &journal->buffer, entry_key(key, index), true, &object);
    if (rc != GOBLIN_OK) {
        return rc < 0 ? rc : GOBLIN_ECORRUPT;
    }
    entry->payload = object.value;
    return 0;
}

/* Evicts the oldest payloads until that of the last entry fits the cache, or is alone in it. Then
 * caches it if memory allows. A payload far above the limit is read again for each use instead. */
static void cache_last_entry(struct gb_journal *journal, struct goblin_slice payload)
{
    if (payload.len > gb_max(2 * journal->cache_limit_bytes, GB_MIB)) {
        return;
    }
    journal->cached_from = gb_max(gb_min(journal->cached_from, journal->last), journal->first);
    while (journal->cached_bytes + payload.len > journal->cache_limit_bytes &&
           journal->cached_from < journal->last) {
        uncache_entry(journal, journal->cached_from++);
    }
    struct gb_journal_slot *slot = gb_journal_slot(journal, journal->last);
    slot->cached = payload.len > 0 ? malloc(payload.len) : NULL;
    if (slot->cached != NULL) {
        memcpy(slot->cached, payload.data, payload.len);
        journal->cached_bytes += payload.len;
    }
}

/* Shrinks the archive so that the entry fits into the journal's space. */
static void make_space(struct gb_journal *journal, const struct gb_message_entry *entry)
{
    uint64_t taken = journal->bytes + gb_journal_cost(entry->payload.len);
    gb_archive_shrink(&journal->archive, journal->space_bytes - gb_min(journal->space_bytes, taken),
                      UINT64_MAX);
}

void gb_journal_archive(struct gb_journal *journal, uint64_t index,
                        const struct gb_message_entry *entry)
{
    GB_DEV_ASSERT(index >= journal->first && index <= journal->synced);
    make_space(journal, entry);
    gb_archive_add(&journal->archive, index, entry);
}

int gb_journal_append(struct gb_journal *journal, const struct gb_message_entry *entry)
{
    GB_DEV_ASSERT(journal->synced <= journal->last);
    uint64_t index = journal->last + 1;
    uint64_t distance = gb_min(index - journal->synced, LOW_16_BITS);
    const struct goblin_put_options options = {
        .version = entry->term,
        .flags =
            (uint32_t)(distance << 16 | (gb_journal_term(journal, journal->last) & LOW_16_BITS)),
        .marks = (uint8_t)entry->type,
        .durability = GOBLIN_DURABILITY_NONE,
    };
    const struct gb_journal_slot slot = {
        .term = entry->term, .len = (uint32_t)entry->payload.len, .type = entry->type};
    unsigned char key[KEY_BYTES];
    make_space(journal, entry);
    int rc = put_with_retry(journal, entry_key(key, index), entry->payload, &options);
    if (rc >= 0) {
        rc = add_slot(journal, &slot);
    }
    if (rc == 0) {
        cache_last_entry(journal, entry->payload);
    }
    return rc;
}

/* The head records the truncation first, because a crash may keep some of the deletes and lose
 * others. The record is cleared once the deletes are synced. */
int gb_journal_truncate(struct gb_journal *journal, uint64_t index)
{
    GB_DEV_ASSERT(index >= journal->first);
    journal->synced = gb_min(journal->synced, index - 1);
    int rc = save_head(journal, index);
    if (rc >= 0) {
        rc = remove_entries(journal, index, journal->last + 1);
    }
    journal->last = index - 1;
    if (rc >= 0) {
        rc = sync_store(journal);
    }
    if (rc < 0) {
        return rc;
    }
    return save_head(journal, 0);
}

int gb_journal_trim(struct gb_journal *journal, uint64_t first)
{
    GB_DEV_ASSERT(first >= journal->first && first <= journal->head.snapshot.index + 1);
    uint64_t from = journal->first;
    if (first > gb_archive_last(&journal->archive) + 1) {
        gb_archive_clear(&journal->archive);
    } else if (first > journal->archive.open.first) {
        gb_archive_flush(&journal->archive);
    }
    journal->first = first;
    int rc = save_head(journal, 0);
    if (rc < 0) {
        return rc;
    }
    return remove_entries(journal, from, first);
}

int gb_journal_install_snapshot(struct gb_journal *journal, const struct gb_snapshot *snapshot)
{
    uint64_t from = journal->first;
    uint64_t end = journal->last + 1;
    gb_archive_clear(&journal->archive);
    journal->head.snapshot = *snapshot;
    journal->first = snapshot->index + 1;
    journal->last = journal->synced = snapshot->index;
    /* As in gb_journal_truncate: after a crash, old entries must not follow the new snapshot. */
    int rc = save_head(journal, journal->first);
    if (rc >= 0) {
        rc = remove_entries(journal, from, end);
    }
    if (rc >= 0) {
        rc = sync_store(journal);
    }
    if (rc < 0) {
        return rc;
    }
    return save_head(journal, 0);
}
