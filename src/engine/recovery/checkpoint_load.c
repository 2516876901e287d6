/* Verifies and loads checkpoints. checkpoint.c describes the method. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/log/batches.h"
#include "engine/recovery/recover.h"
#include "engine/recovery/run_state.h"
#include "engine/util/error_kinds.h"

/* The objects of a checkpoint, and the bytes of their entries. */
struct checkpoint_contents {
    uint64_t objects;
    uint64_t bytes;
};

/* State of a checkpoint that is being verified or loaded. */
struct input {
    struct goblin *store;
    const struct gb_drive *drive;
    struct gb_file *file;
    int fatal; /* an error that does not show the checkpoint to be unusable, as of an outage */
    uint64_t offset;
    struct gb_checkpoint_head head;
    bool *covered; /* see gb_checkpoint_load; NULL if the checkpoint is only verified */
    struct checkpoint_contents contents; /* of the last file that was read to its end */
    unsigned char *body;
    size_t capacity;
};

/* Reads the next `len` bytes. Returns 0, GOBLIN_ECORRUPT if the file ends early, or a read
 * error. */
static int read_exactly(struct input *input, void *to, size_t len)
{
    bool bad_block = false;
    int64_t n = gb_drive_read(input->drive, input->file, to, len, input->offset, &bad_block);
    if (n < 0) {
        input->fatal = bad_block ? input->fatal : (int)n;
        return (int)n;
    }
    input->offset += len;
    gb_store_count_read(input->store, (uint64_t)n);
    return (size_t)n == len ? 0 : GOBLIN_ECORRUPT;
}

/* Reads the next chunk into `header` and `input->body`, and verifies its number and checksum. */
static int read_chunk(struct input *input, uint64_t number, struct gb_chunk_header *header)
{
    unsigned char encoded[GB_CHUNK_HEADER];
    int rc = read_exactly(input, encoded, sizeof(encoded));
    if (rc == 0) {
        rc = gb_chunk_decode(header, encoded);
    }
    if (rc != 0 || header->number != number) {
        return rc < 0 ? rc : GOBLIN_ECORRUPT;
    }
    if (header->len > input->capacity || input->body == NULL) {
        unsigned char *body = realloc(input->body, header->len + 1u);
        if (body == NULL) {
            return -ENOMEM;
        }
        input->body = body;
        input->capacity = header->len;
    }
    rc = read_exactly(input, input->body, header->len);
    if (rc == 0 && !gb_chunk_verify(header, input->body, input->head.salt)) {
        rc = GOBLIN_ECORRUPT;
    }
    return rc;
}

/* Loads a chunk of segment states. A segment counts as covered if it still has the listed
 * generation; otherwise it has been freed, reused or lost since the checkpoint. */
static int load_segments(struct input *input, const struct gb_chunk_header *header)
{
    struct gb_segments *segments = &input->store->segments;
    if (header->count * GB_SEGMENT_STATE_SIZE != header->len) {
        return GOBLIN_ECORRUPT;
    }
    for (uint64_t i = 0; i < header->count; i++) {
        struct gb_segment_state state;
        int rc = gb_segment_state_decode(&state, input->body + i * GB_SEGMENT_STATE_SIZE);
        if (rc < 0 || state.slot >= segments->count) {
            return GOBLIN_ECORRUPT;
        }
        struct gb_segment *segment = &segments->table[state.slot];
        segment->at_open.in_checkpoint = true;
        segment->at_open.live_in_checkpoint = state.live_bytes > 0;
        if (segment->status == GB_SEGMENT_SEALED && segment->generation == state.generation) {
            input->covered[state.slot] = true;
            segment->used_bytes = state.used_bytes;
            atomic_store(&segment->batch, input->head.settled); /* an upper bound */
            /* The checkpoint does not record how many of the used bytes are records rather than
             * padding. Assume that nearly all are. */
            atomic_store(&segment->appended_bytes, state.used_bytes - state.used_bytes / 32);
            segment->packing.uncertain_bytes = GB_RECORD_HEADER; /* of a summary, at least */
        }
    }
    return 0;
}

/* Adds a record to the segment's packing estimate (disk/packing.h). Its overhead also counts as
 * uncertain, because load_segments estimated the record bytes from a size that includes
 * overhead. */
static void add_packing(struct gb_segment *segment, uint32_t key_len, uint64_t len, bool extent)
{
    struct gb_packing *packing = &segment->packing;
    uint64_t before = packing->overhead_bytes;
    gb_packing_add(packing, key_len, len, extent);
    /* An extent's margin allows for splitting it later; it takes no disk space now. */
    packing->uncertain_bytes += packing->overhead_bytes - before - (extent ? GB_EXTENT_MIN : 0);
}

/* Adds an object and its extents to the packing estimates of their segments. A checkpoint lists
 * only live objects, so these have to represent all records of a segment. */
static void count_packing(struct gb_segments *segments, const struct gb_entry *entry,
                          const unsigned char *extents)
{
    const struct gb_record *record = &entry->record;
    add_packing(gb_segment_at(segments, entry->place), record->key_len,
                gb_record_inline_len(record), false);
    gb_packing_add_growth(&gb_segment_at(segments, entry->place)->packing, record);
    for (uint32_t i = 0; extents != NULL && i < record->extent_count; i++) {
        struct gb_extent extent;
        if (gb_extent_decode(&extent, extents + (size_t)i * GB_EXTENT_SIZE) == 0 &&
            gb_place_slot(extent.place) < segments->count) {
            add_packing(gb_segment_at(segments, extent.place), record->key_len, extent.len, true);
        }
    }
}

/* Decodes the entry at *at in a chunk of `len` bytes, and moves *at past it and its extent list. */
static int decode_object(const struct input *input, size_t len, size_t *at, struct gb_entry *entry)
{
    int n = gb_entry_decode(entry, input->body + *at, len - *at);
    if (n < 0) {
        return n;
    }
    *at += (size_t)n;
    size_t list_bytes = (size_t)entry->record.extent_count * GB_EXTENT_SIZE;
    if (entry->record.type != GB_RECORD_PUT || list_bytes > len - *at ||
        gb_place_slot(entry->place) >= input->store->segments.count ||
        gb_place_offset(entry->place) >= input->store->segments.segment_bytes) {
        return GOBLIN_ECORRUPT;
    }
    *at += list_bytes;
    return 0;
}

/* Notes that a segment without usable headers holds bytes of an object. The segment states do not
 * always say so, because they omit the segments that a close has left to the replay. */
static void note_if_lost(struct gb_segments *segments, uint64_t place)
{
    if (gb_place_slot(place) < segments->count) {
        struct gb_segment *segment = gb_segment_at(segments, place);
        if (segment->at_open.header_error < 0) {
            segment->at_open.live_in_checkpoint = true;
        }
    }
}

/* Adds the object to the index, unless its segment is not covered. */
static int load_object(struct input *input, struct gb_entry *entry)
{
    struct gb_record *record = &entry->record;
    const unsigned char *extents = record->extent_count > 0 ? entry->key + record->key_len : NULL;
    note_if_lost(&input->store->segments, entry->place);
    for (uint32_t i = 0; i < record->extent_count; i++) {
        struct gb_extent extent;
        if (gb_extent_decode(&extent, extents + (size_t)i * GB_EXTENT_SIZE) == 0) {
            note_if_lost(&input->store->segments, extent.place);
        }
    }
    if (!input->covered[gb_place_slot(entry->place)]) {
        struct gb_segment *segment = gb_segment_at(&input->store->segments, entry->place);
        if (segment->status == GB_SEGMENT_SEALED) {
            segment->at_open.live_in_checkpoint = true;
        }
        (void)gb_losses_count_object(input->store, gb_place_slot(entry->place));
        return 0; /* its segment is gone or will be replayed */
    }
    count_packing(&input->store->segments, entry, extents);
    uint64_t *min_sequence =
        &gb_segment_at(&input->store->segments, entry->place)->at_open.min_sequence;
    *min_sequence = *min_sequence != 0 ? gb_min(*min_sequence, record->sequence) : record->sequence;
    record->expires_ms =
        gb_run_state_adjust_expiry(input->store, input->head.sequence, record->expires_ms);
    const struct gb_remaining_log log = {input->covered, input->drive->identity.floor, 0, NULL};
    int rc = gb_recover_object(input->store, entry, extents, log);
    input->fatal = rc < 0 ? rc : input->fatal;
    return rc;
}

/* Loads a chunk of objects, in groups whose cache misses overlap. */
static int load_objects(struct input *input, const struct gb_chunk_header *header)
{
    size_t at = 0;
    int rc = 0;
    for (uint64_t left = header->count; rc == 0 && left > 0;) {
        struct gb_entry group[GB_INDEX_PREFETCH_MAX];
        size_t count = (size_t)gb_min(left, GB_INDEX_PREFETCH_MAX);
        for (size_t i = 0; i < count; i++) {
            rc = decode_object(input, header->len, &at, &group[i]);
            if (rc < 0) {
                return rc;
            }
        }
        gb_catalog_prefetch_entries(input->store, group, count);
        for (size_t i = 0; rc == 0 && i < count; i++) {
            rc = load_object(input, &group[i]);
        }
        left -= count;
    }
    return rc < 0 || at == header->len ? rc : GOBLIN_ECORRUPT;
}

/* Reads and verifies all chunks up to the end chunk. With `load`, also loads their contents. */
static int read_chunks(struct input *input, bool load)
{
    struct checkpoint_contents contents = {.objects = 0};
    input->offset = GB_BLOCK;
    for (uint64_t number = 0;; number++) {
        struct gb_chunk_header header;
        int rc = read_chunk(input, number, &header);
        if (rc < 0) {
            return rc;
        }
        if (header.kind == GB_CHUNK_OBJECTS) {
            contents.objects += gb_min(header.count, header.len);
            contents.bytes += header.len;
        }
        if (header.kind == GB_CHUNK_END) {
            input->contents = contents;
            return header.count == number ? 0 : GOBLIN_ECORRUPT;
        }
        if (load && header.kind == GB_CHUNK_SEGMENTS) {
            rc = load_segments(input, &header);
        } else if (load && header.kind == GB_CHUNK_OBJECTS) {
            rc = load_objects(input, &header);
        }
        if (rc < 0) {
            return rc;
        }
    }
}

/* Opens a drive's checkpoint and decodes its head. Returns 0, -ENOENT if the drive has none, or
 * another error. The caller calls close_input in every case. */
static int open_input(struct input *input, const struct gb_drive *drive)
{
    GB_DEV_ASSERT(input->file == NULL);
    struct goblin *store = input->store;
    char path[4096];
    unsigned char block[GB_BLOCK];
    input->offset = 0;
    input->drive = drive;
    int rc = gb_checkpoint_path(drive, "", path, sizeof(path));
    if (rc == 0) {
        rc = gb_drive_open_file(drive, path, GB_OPEN_READ_ONLY, &input->file);
        if (rc < 0 && rc != -ENOENT && gb_drive_probe_read(drive) < 0) {
            input->fatal = rc;
        }
    }
    if (rc == 0) {
        GB_ASSERT(input->file != NULL);
        rc = read_exactly(input, block, sizeof(block));
    }
    if (rc == 0) {
        rc = gb_checkpoint_head_decode(&input->head, block);
    }
    if (rc == 0 &&
        memcmp(input->head.store_id, store->segments.store_id, sizeof(input->head.store_id)) != 0) {
        rc = GOBLIN_EIDENTITY;
    }
    /* `floor` in the superblock is the replay start. */
    if (rc == 0 && input->head.sequence < drive->identity.floor) {
        rc = -ENOENT; /* it predates a data loss and is invalid; a crash can leave such a file */
    }
    return rc;
}

static void close_input(struct input *input)
{
    if (input->file != NULL) {
        (void)input->file->io->ops->file_advise_away(input->file);
        input->file->io->ops->file_close(input->file);
        input->file = NULL;
    }
}

/* Verifies a drive's checkpoint and adds its size to the store's statistics. Returns 0 if it is
 * complete, 1 if its sequence is below `min_sequence` (its chunks are then not read), or an
 * error. */
static int verify_copy(struct input *input, const struct gb_drive *drive, uint64_t min_sequence)
{
    uint64_t bytes = 0;
    int rc = open_input(input, drive);
    if (input->file == NULL) {
        return rc;
    }
    if (input->file->io->ops->file_size(input->file, &bytes) == 0) {
        atomic_fetch_add(&input->store->checkpoint_bytes, bytes);
    }
    if (rc == 0) {
        rc = input->head.sequence >= min_sequence ? read_chunks(input, false) : 1;
    }
    close_input(input);
    return rc;
}

int gb_checkpoint_verify(struct goblin *store, const struct gb_drive *drive, uint64_t *offset)
{
    struct input input = {.store = store};
    int rc = verify_copy(&input, drive, 0);
    *offset = input.offset;
    free(input.body);
    return rc;
}

/* Returns the drive with the newest checkpoint that verifies completely, or NULL. Sets *rc to the
 * error of an unusable checkpoint, or to -ENOENT if there was no such error. */
static const struct gb_drive *find_newest(struct input *input, int *rc)
{
    const struct goblin *store = input->store;
    const struct gb_drive *newest = NULL;
    uint64_t min_sequence = 0;
    *rc = -ENOENT;
    for (unsigned i = 0; i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        int found = drive->missing ? -ENOENT : verify_copy(input, drive, min_sequence);
        if (gb_error_is_resource(found) || input->fatal < 0) {
            *rc = found; /* stop: the checkpoint that could not be read may be the newest */
            return NULL;
        }
        if (found == 0) {
            newest = drive;
            min_sequence = input->head.sequence + 1;
        }
        *rc = found < 0 && found != -ENOENT ? found : *rc;
    }
    return newest;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): written through `input` */
int gb_checkpoint_load(struct goblin *store, bool *covered, bool *exact, int *unusable)
{
    /* The watermarks are loaded later: they must not filter the objects of a checkpoint. */
    GB_DEV_ASSERT(gb_catalog_count(store) == 0 && store->unwritten == NULL);
    struct input input = {.store = store, .covered = covered};
    int rc = 0;
    const struct gb_drive *drive = find_newest(&input, &rc);
    if (drive != NULL) {
        if (rc != -ENOENT) {
            gb_store_log(store, GOBLIN_LOG_WARN, "a checkpoint %s (%s): using a copy",
                         gb_error_is_errno(rc) ? "could not be read" : "is damaged",
                         goblin_strerror(rc));
        }
        /* The whole file has been verified, so this second pass can change the index. */
        gb_catalog_reserve(store, input.contents.objects, input.contents.bytes);
        rc = open_input(&input, drive);
        if (rc == 0) {
            rc = read_chunks(&input, true);
        }
    }
    if (rc == 0) {
        atomic_store(&store->sequence, gb_max(atomic_load(&store->sequence), input.head.sequence));
        store->checkpoint_sequence = input.head.sequence;
        gb_batches_load_checkpoint(store, input.head.settled);
        store->heads_salt = input.head.heads ? input.head.salt : 0;
        /* A clean checkpoint is exact if no later epoch has written anything. Several drives
         * pass through an odd epoch together before anything is written, so that epoch does not
         * count. */
        uint64_t reached = gb_drives_epoch_reached(store->drives, store->drive_count);
        uint64_t exact_until = input.head.epoch;
        if (store->drive_count > 1 && reached % 2 == 1) {
            exact_until++;
        }
        if (input.head.clean && exact_until >= reached) {
            *exact = true;
        }
    }
    close_input(&input);
    free(input.body);
    /* An outage or a resource error ends the open. The checkpoint may be intact, and the log alone
     * may give less information. */
    bool fatal = input.fatal < 0 || gb_error_is_resource(rc);
    *unusable = fatal ? 0 : rc;
    return fatal ? rc : 0;
}
