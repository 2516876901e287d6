/*
 * Writes, finds and deletes the bundles of the archive: see archive.h.
 *
 * A bundle's key has the index of its last entry, its flags are the number of entries, and its
 * version is their term. So opening reads no values, and finds each bundle from the next one. An
 * entry that fills a bundle alone is stored without a copy in memory; the marks are then its type.
 */
#include "cluster/store/archive.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "backup/data.h"
#include "base/bits.h"

#define KEY_BYTES    10u
#define OBJECT_BYTES 4608u /* for the header, the alignment and the checksums */

static struct goblin_slice bundle_key(unsigned char key[KEY_BYTES], uint64_t last)
{
    key[0] = 'a';
    key[1] = 'r';
    gb_store_le64(key + 2, last);
    return (struct goblin_slice){key, KEY_BYTES};
}

/* Returns the last entry of the bundle with this key, or 0 for any other key. */
static uint64_t parse_key(struct goblin_slice key)
{
    bool matches = key.len == KEY_BYTES && memcmp(key.data, "ar", 2) == 0;
    return matches ? gb_load_le64((const char *)key.data + 2) : 0;
}

/* A short bundle costs as much as a full one, which limits their number and so their memory. A long
 * entry may leave part of a segment unused. */
static uint64_t cost_of(const struct gb_archive *archive, uint64_t size, bool is_long)
{
    return gb_max(size, archive->bundle_bytes) + (is_long ? size / 8 : 0) + OBJECT_BYTES;
}

/* Adds a bundle at the end of the list. Returns false if memory runs out. */
static bool list_bundle(struct gb_archive *archive, const struct gb_archive_bundle *bundle)
{
    if (archive->count == archive->capacity) {
        size_t capacity = 2 * archive->capacity + 16;
        struct gb_archive_bundle *bundles = realloc(archive->bundles, capacity * sizeof(*bundles));
        if (bundles == NULL) {
            return false;
        }
        archive->bundles = bundles;
        archive->capacity = capacity;
    }
    archive->bundles[archive->count++] = *bundle;
    archive->bytes += bundle->cost_bytes;
    return true;
}

uint64_t gb_archive_last(const struct gb_archive *archive)
{
    if (archive->open.first != 0) {
        return archive->open.last;
    }
    return archive->count > 0 ? archive->bundles[archive->count - 1].last : 0;
}

static int compare_index(const void *key, const void *element)
{
    const uint64_t *index = key;
    const struct gb_archive_bundle *bundle = element;
    if (*index < bundle->first) {
        return -1;
    }
    return *index > bundle->last ? 1 : 0;
}

const struct gb_archive_bundle *gb_archive_find(const struct gb_archive *archive, uint64_t index)
{
    if (archive->count == 0) {
        return NULL;
    }
    return bsearch(&index, archive->bundles, archive->count, sizeof(*archive->bundles),
                   compare_index);
}

/* ---- opening ------------------------------------------------------------------------------- */

struct archive_search {
    uint64_t limit;
    uint64_t found;
};

static int find_latest(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    struct archive_search *search = arg;
    uint64_t last = parse_key(key);
    search->found = last <= search->limit ? gb_max(search->found, last) : search->found;
    return 0;
}

static int delete_unlisted(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    const struct gb_archive *archive = arg;
    uint64_t last = parse_key(key);
    const struct gb_archive_bundle *bundle = gb_archive_find(archive, last);
    bool keeps = last == 0 || (bundle != NULL && bundle->last == last);
    int rc = 0;
    if (!keeps) {
        rc = goblin_delete(archive->store, key, NULL);
    }
    return rc < 0 ? rc : 0;
}

int gb_archive_load(struct gb_archive *archive, uint64_t last)
{
    struct archive_search search = {.limit = last};
    unsigned char key[KEY_BYTES];
    struct goblin_info info;
    uint64_t cursor = 0;
    int rc = goblin_iterate(archive->store, &cursor, 0, find_latest, &search);
    last = search.found;
    while (rc >= 0 && goblin_stat(archive->store, bundle_key(key, last), &info) == GOBLIN_OK &&
           info.flags > 0 && info.flags <= last) {
        const struct gb_archive_bundle bundle = {last + 1 - info.flags, last, info.version,
                                                 cost_of(archive, info.size, info.marks != 0)};
        rc = list_bundle(archive, &bundle) ? 0 : -ENOMEM;
        last = bundle.first - 1;
    }
    /* The bundles were found newest first. */
    for (size_t i = 0; i < archive->count / 2; i++) {
        const struct gb_archive_bundle newer = archive->bundles[i];
        archive->bundles[i] = archive->bundles[archive->count - 1 - i];
        archive->bundles[archive->count - 1 - i] = newer;
    }
    if (rc >= 0) {
        rc = goblin_iterate(archive->store, &cursor, 0, delete_unlisted, archive);
    }
    return rc < 0 ? rc : 0;
}

void gb_archive_fini(struct gb_archive *archive)
{
    free(archive->bundles);
    gb_codec_free(&archive->open_entries);
    gb_codec_free(&archive->reading.buffer);
    *archive = (struct gb_archive){
        .store = archive->store, .reader = archive->reader, .bundle_bytes = archive->bundle_bytes};
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Takes the entry from the bundle that was read last. Returns false if it is not ahead in it. */
static bool continue_reading(struct gb_archive *archive, uint64_t index,
                             struct gb_message_entry *entry)
{
    while (archive->reading.index <= index &&
           gb_message_next_entry(&archive->reading.rest, entry)) {
        if (archive->reading.index++ == index) {
            return true;
        }
    }
    return false;
}

int gb_archive_read(struct gb_archive *archive, uint64_t index, struct gb_outbuf *buffer,
                    struct gb_message_entry *entry)
{
    const struct gb_archive_bundle *bundle = gb_archive_find(archive, index);
    if (bundle == NULL) {
        return GOBLIN_ECORRUPT;
    }
    if (continue_reading(archive, index, entry)) {
        return 0;
    }
    unsigned char key[KEY_BYTES];
    struct gb_effect object;
    bool is_single = bundle->first == bundle->last;
    archive->reading.rest.left = 0;
    int rc = gb_data_read_into(archive->reader, is_single ? buffer : &archive->reading.buffer,
                               bundle_key(key, bundle->last), true, &object);
    if (rc != GOBLIN_OK) {
        return rc < 0 ? rc : GOBLIN_ECORRUPT;
    }
    if (object.info.marks != 0) {
        *entry = (struct gb_message_entry){(enum gb_entry_type)object.info.marks, bundle->term,
                                           object.value};
        return 0;
    }
    archive->reading.rest = gb_codec_reader(object.value);
    archive->reading.index = bundle->first;
    bool found = continue_reading(archive, index, entry);
    archive->reading.rest.left = is_single ? 0 : archive->reading.rest.left;
    return found ? 0 : GOBLIN_ECORRUPT;
}

/* ---- writing ------------------------------------------------------------------------------- */

void gb_archive_shrink(struct gb_archive *archive, uint64_t bytes, uint64_t needed)
{
    size_t count = 0;
    while (count < archive->count && archive->bytes > bytes &&
           archive->bundles[count].last < needed) {
        unsigned char key[KEY_BYTES];
        /* If this fails, the next open deletes the bundle or lists it again. */
        int rc = goblin_delete(archive->store, bundle_key(key, archive->bundles[count].last), NULL);
        (void)rc;
        archive->bytes -= archive->bundles[count++].cost_bytes;
    }
    if (count > 0) {
        archive->count -= count;
        memmove(archive->bundles, archive->bundles + count,
                archive->count * sizeof(*archive->bundles));
    }
}

void gb_archive_clear(struct gb_archive *archive)
{
    gb_archive_shrink(archive, 0, UINT64_MAX);
    gb_archive_fini(archive);
}

/* Writes the open bundle with this value. `type` is that of a long entry, or 0. */
static void write_bundle(struct gb_archive *archive, struct goblin_slice value, unsigned type)
{
    struct gb_archive_bundle *open = &archive->open;
    const struct goblin_put_options options = {.version = open->term,
                                               .flags = (uint32_t)(open->last + 1 - open->first),
                                               .marks = (uint8_t)type,
                                               .durability = GOBLIN_DURABILITY_NONE};
    unsigned char key[KEY_BYTES];
    open->cost_bytes = cost_of(archive, value.len, type != 0);
    if (archive->open_entries.failed || !list_bundle(archive, open) ||
        goblin_put(archive->store, bundle_key(key, open->last), value, &options, NULL) < 0) {
        gb_archive_clear(archive);
    }
    open->first = 0;
    archive->open_entries.len = 0;
}

void gb_archive_flush(struct gb_archive *archive)
{
    if (archive->open.first != 0) {
        write_bundle(archive, gb_codec_slice(&archive->open_entries), 0);
    }
}

void gb_archive_add(struct gb_archive *archive, uint64_t index,
                    const struct gb_message_entry *entry)
{
    struct gb_archive_bundle *open = &archive->open;
    bool is_long = entry->payload.len >= archive->bundle_bytes;
    if (index != gb_archive_last(archive) + 1) {
        gb_archive_clear(archive);
    }
    if (is_long || open->term != entry->term) {
        gb_archive_flush(archive);
    }
    open->first = open->first != 0 ? open->first : index;
    open->last = index;
    open->term = entry->term;
    if (is_long) {
        write_bundle(archive, entry->payload, entry->type);
        return;
    }
    gb_message_put_entry(&archive->open_entries, entry);
    if (archive->open_entries.len >= archive->bundle_bytes || archive->open_entries.failed) {
        gb_archive_flush(archive);
    }
}
