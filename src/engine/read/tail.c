/*
 * Plans and verifies the device reads for the tail of an object. get.c delivers the results.
 *
 * Problem: The tail should follow the head as soon as possible, and no damaged byte may be
 * delivered. Reads must be aligned for the drive, checksums cover whole 16 KiB units, and a recent
 * value may not have reached the device yet.
 *
 * Method: The tail is cut into pieces at unit boundaries. The first piece is short, so that it
 * arrives early, and up to `depth` are in progress. An extent's checksums are stored in a table
 * after its payload. A piece that reaches the extent's end reads them in the same operation if they
 * fit; other pieces use one of the get's two windows on the table. A piece that the device does not
 * have yet is copied from the lane's write blocks.
 *
 * Invariants: A piece stays within one extent. It begins at a unit boundary or at the end of the
 * resident bytes, which then complete its first unit. Pieces are released in the order of planning.
 * A window is not reused while it is being read or a piece refers to it. It holds only checksums
 * that were on the device when its read began.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/core/memory/budget.h"
#include "engine/disk/drive_read.h"
#include "engine/log/drive_cache.h"
#include "engine/log/lane.h"
#include "engine/read/limit.h"
#include "engine/read/reader_internal.h"
#include "engine/util/error_kinds.h"

/* If more than this remains after the first piece, that piece is read alone. */
#define LONG_TAIL  (512 * GB_KIB)
#define SLICES_MIN 8u /* a read uses a slice only if this many such reads fit in a buffer */

/* A part of the payload that is contiguous on disk: one extent, or all of a direct object. */
struct extent_view {
    uint32_t number;
    uint64_t start; /* payload position of its first byte */
    uint64_t len;
    struct gb_segment *segment;
    uint64_t offset; /* of its first byte in the segment */
};

/* Describes the extent that contains payload position `position`. Returns 0, or an error if the
 * extent list is invalid or the extent's segment has been reused. */
static int find_extent(const struct gb_get *get, uint64_t position, struct extent_view *view)
{
    struct gb_segments *segments = &get->reader->store->segments;
    if (gb_item_form(get->item) != GB_FORM_EXTENTS) {
        *view = (struct extent_view){
            .len = get->size,
            .segment = gb_segment_at(segments, get->place),
            .offset = gb_place_offset(get->place),
        };
        return 0;
    }
    const unsigned char *list = gb_item_side(get->item) + GB_EXTENTS_HEADER;
    uint64_t start = 0;
    for (uint32_t i = 0; i < get->extent_count; i++) {
        struct gb_extent extent;
        int rc = gb_extent_decode(&extent, list + (size_t)i * GB_EXTENT_SIZE);
        if (rc < 0) {
            return rc;
        }
        if (position < start + extent.len) {
            *view = (struct extent_view){
                .number = i,
                .start = start,
                .len = extent.len,
                .segment = gb_segment_at(segments, extent.place),
                .offset = gb_place_offset(extent.place),
            };
            return view->segment->generation == extent.generation ? 0 : GOBLIN_ECORRUPT;
        }
        start += extent.len;
    }
    return GOBLIN_ECORRUPT;
}

/* Adds `delta` to the reader count of each segment that holds the object, from first_extent on. A
 * segment with readers is not reused. */
static void add_segment_readers(const struct gb_get *get, uint32_t delta)
{
    struct gb_segments *segments = &get->reader->store->segments;
    if (gb_item_form(get->item) != GB_FORM_EXTENTS) {
        atomic_fetch_add(&gb_segment_at(segments, get->place)->readers, delta);
        return;
    }
    const unsigned char *list = gb_item_side(get->item) + GB_EXTENTS_HEADER;
    for (uint32_t i = get->first_extent; i < get->extent_count; i++) {
        struct gb_extent extent;
        int rc = gb_extent_decode(&extent, list + (size_t)i * GB_EXTENT_SIZE);
        GB_ASSERT(rc == 0);
        atomic_fetch_add(&gb_segment_at(segments, extent.place)->readers, delta);
    }
}

void gb_tail_hold_segments(struct gb_get *get)
{
    GB_DEV_ASSERT(!get->holds_segments);
    get->holds_segments = true;
    add_segment_readers(get, 1);
}

void gb_tail_release_segments(struct gb_get *get)
{
    if (get->holds_segments) {
        get->holds_segments = false;
        add_segment_readers(get, UINT32_MAX); /* adds -1 */
    }
}

/* ---- planning reads ------------------------------------------------------------------------- */

static int queue_read(struct gb_get *get, const struct gb_operation *read)
{
    struct goblin_reader *reader = get->reader;
    int rc = reader->queue->io->ops->queue_prepare(reader->queue, read);
    if (rc == 0) {
        get->in_flight++;
        gb_counters_add(&reader->counters, GB_COUNT_device_reads, 1);
        gb_counters_add(&reader->counters, GB_COUNT_device_read_bytes, read->len);
    }
    return rc;
}

static uint32_t alignment_of(const struct gb_get *get, const struct gb_segment *segment)
{
    return gb_store_drive(get->reader->store, segment)->alignment.offset;
}

static int start_window(struct gb_get *get, struct gb_window *window,
                        const struct gb_segment *segment)
{
    const struct gb_operation read = {
        .op = GB_OP_READ,
        .file = segment->file,
        .buffer = window->data,
        .len = window->len,
        .offset = window->offset,
        .tag = gb_tail_tag(window, GB_TAG_WINDOW),
    };
    int rc = queue_read(get, &read);
    window->reading = rc == 0;
    return rc;
}

static int start_piece(struct gb_get *get, struct gb_piece *piece)
{
    const struct gb_operation read = {
        .op = GB_OP_READ,
        .file = piece->segment->file,
        .buffer = piece->data,
        .len = piece->len,
        .offset = piece->at - piece->skew,
        .tag = gb_tail_tag(piece, GB_TAG_PIECE),
    };
    int rc = queue_read(get, &read);
    piece->state = rc == 0 ? GB_PIECE_READING : piece->state;
    return rc;
}

/* A limited request often ends after a few units, so its first window is short. */
static uint64_t choose_window_bytes(const struct gb_get *get, uint64_t min_bytes,
                                    uint32_t alignment)
{
    if (get->limit == get->end || get->windows[0].used || get->windows[1].used) {
        return GB_WINDOW_BYTES;
    }
    uint64_t bytes = min_bytes + gb_units(get->limit - get->start) * GB_SUM_SIZE;
    return gb_min(gb_align_up(bytes, alignment), GB_WINDOW_BYTES);
}

/* Sets *out to a window with the checksums of the extent's units [first, first + count), and adds a
 * reference to it. Prepares a read if neither window covers them. Returns 0, -EAGAIN if both
 * windows are in use, -ENOMEM, or an error of the queue. */
static int get_window(struct gb_get *get, const struct extent_view *view, uint64_t first,
                      uint64_t count, struct gb_window **out)
{
    struct gb_window *spare = NULL;
    for (unsigned i = 0; i < 2; i++) {
        struct gb_window *window = &get->windows[i];
        if (window->used && window->extent == view->number && window->first <= first &&
            first + count <= window->first + window->count) {
            window->refs++;
            *out = window;
            return 0;
        }
        if (!window->reading && window->refs == 0) {
            spare = window;
        }
    }
    if (spare == NULL) {
        return -EAGAIN;
    }
    if (spare->data == NULL) {
        void *data = NULL;
        if (posix_memalign(&data, GB_BLOCK, GB_WINDOW_BYTES) != 0) {
            return -ENOMEM;
        }
        spare->data = data;
        get->reader->budget_bytes += GB_WINDOW_BYTES;
        gb_budget_charge(get->reader->store, GB_ACCOUNT_READ, GB_WINDOW_BYTES);
    }
    /* Read as much of the table as fits, from the aligned offset before the first checksum, so that
     * later pieces can use the same window. */
    uint32_t alignment = alignment_of(get, view->segment);
    uint64_t table = gb_table_offset(view->offset, view->len);
    uint64_t from = gb_align_down(table + first * GB_SUM_SIZE, alignment);
    uint32_t skew = (uint32_t)(table + first * GB_SUM_SIZE - from);
    uint64_t bytes = choose_window_bytes(get, skew + count * GB_SUM_SIZE, alignment);
    uint64_t max_count = gb_min((bytes - skew) / GB_SUM_SIZE, gb_units(view->len) - first);
    GB_ASSERT(max_count >= count);
    spare->offset = from;
    spare->len = (uint32_t)gb_align_up(skew + max_count * GB_SUM_SIZE, alignment);
    int rc = start_window(get, spare, view->segment);
    if (rc < 0) {
        return rc;
    }
    spare->get = get;
    spare->used = true;
    spare->extent = view->number;
    spare->first = first;
    spare->count = max_count;
    spare->checksums = spare->data + skew;
    spare->refs = 1;
    *out = spare;
    return 0;
}

/* Chooses the destination of the piece's read: its final offset in goblin_load's buffer if that is
 * aligned, or else a chunk buffer. A request's last read takes only a slice if it is short. Other
 * reads never do, because the `ahead` limit counts whole buffers. Returns false if no buffer is
 * free. */
static bool choose_destination(struct gb_get *get, struct gb_piece *piece, uint32_t alignment)
{
    struct goblin_reader *reader = get->reader;
    piece->buffer = GB_NO_BUFFER;
    if (get->load != NULL && piece->skew == 0 && piece->from >= get->meta_len) {
        uint64_t at = piece->from - get->meta_len;
        /* A read that includes checksums or padding may go there only at the end of the value,
         * where the extra bytes overwrite no other piece. */
        bool exact = piece->len == piece->to - piece->from || piece->to == get->size;
        if (exact && at % alignment == 0 && at + piece->len <= get->load->capacity) {
            piece->data = get->load->data + at;
            return true;
        }
    }
    bool use_slice = piece->to >= get->end && piece->len <= reader->buffer_bytes / SLICES_MIN;
    if (use_slice) {
        piece->data = gb_reader_alloc_slice(reader, piece->len, &piece->buffer);
    } else {
        piece->data = gb_reader_alloc_buffer(reader, &piece->buffer);
    }
    return piece->data != NULL;
}

/* Returns the payload position at which the piece that begins at `from` ends. The piece stays
 * within the extent, and within the get's limit or range rounded up to a whole unit. */
static uint64_t choose_end(const struct gb_get *get, const struct extent_view *view, uint64_t from)
{
    const struct goblin_options *options = &get->reader->store->options;
    uint64_t end = from < get->limit ? get->limit : gb_limit_read_end(get);
    uint64_t limit = gb_min(view->start + view->len, gb_align_up(end, GB_UNIT));
    bool is_first = !get->first_planned && !get->ahead.is_running;
    uint64_t chunk = is_first ? options->first_chunk_bytes : options->chunk_bytes;
    /* Include a remainder of up to half a chunk, which is not worth another read, if a buffer holds
     * it. The first chunk may be the larger of the two. */
    if (limit - from <= gb_min(chunk + chunk / 2, gb_max(chunk, options->chunk_bytes))) {
        return limit;
    }
    return gb_align_down(from + chunk, GB_UNIT);
}

/* Compares each unit of the piece with its entry in `checksums`. Returns 0 or GOBLIN_ECORRUPT. */
static int verify_units(const struct gb_get *get, const struct gb_piece *piece,
                        const struct extent_view *view, const unsigned char *checksums)
{
    const unsigned char *bytes = piece->data + piece->skew;
    for (uint64_t at = piece->from; at < piece->to; checksums += GB_SUM_SIZE) {
        uint64_t unit = gb_align_down(at, GB_UNIT);
        uint64_t end = gb_min(unit + GB_UNIT, piece->to);
        uint64_t offset = view->offset + (unit - view->start);
        size_t len = (size_t)(end - at);
        uint64_t checksum = 0;
        if (at == unit) {
            checksum = gb_unit_sum(bytes, len, piece->segment->salt, offset);
        } else {
            /* The piece begins inside this unit; the unit's first bytes are resident. */
            checksum = gb_unit_sum2(gb_item_bytes(get->item) + unit, (size_t)(at - unit), bytes,
                                    len, piece->segment->salt, offset);
        }
        if (checksum != gb_load_le64(checksums)) {
            return GOBLIN_ECORRUPT;
        }
        bytes += len;
        at = end;
    }
    return 0;
}

/* Copies bytes of the segment that the device may not have yet. `need` is the offset at which their
 * checksums end. Only a blocking request waits for a write, because the thread of a submitted
 * request has other requests to serve. Returns an enum gb_lane_peeked, or an error. */
static int copy_unwritten(const struct gb_get *get, struct gb_segment *segment, uint64_t offset,
                          void *to, uint64_t len, uint64_t need)
{
    struct gb_lane *lane = &get->reader->store->lanes[segment->lane];
    if (get->result == NULL) {
        return gb_lane_peek(lane, segment, offset, to, (uint32_t)len, need);
    }
    return gb_lane_fetch(lane, segment, offset, to, (uint32_t)len, need);
}

/* Verifies a piece that was copied from the lane, by copying its checksums in the same way. Returns
 * 1 if it is intact, 0 if it must be read from the device after all, or an error. */
static int verify_unwritten(struct gb_get *get, const struct gb_piece *piece,
                            const struct extent_view *view, uint64_t need)
{
    unsigned char checksums[GB_WINDOW_BYTES];
    uint64_t first = (piece->from - view->start) / GB_UNIT;
    uint64_t len = (gb_units(piece->to - view->start) - first) * GB_SUM_SIZE;
    GB_ASSERT(len <= sizeof(checksums));
    uint64_t table = gb_table_offset(view->offset, view->len);
    int rc = copy_unwritten(get, view->segment, table + first * GB_SUM_SIZE, checksums, len, need);
    if (rc < 0 || rc == GB_PEEKED_NOTHING) {
        return rc;
    }
    rc = verify_units(get, piece, view, checksums);
    return rc < 0 ? rc : 1;
}

/* Fills the piece from the lane's write blocks, if the device does not have the segment up to
 * offset `need` yet. Returns 1 if the piece is now ready, 0 if it must be read from the device, or
 * an error. */
static int fetch_unwritten(struct gb_get *get, struct gb_piece *piece,
                           const struct extent_view *view, uint64_t need)
{
    struct gb_segment *segment = view->segment;
    if (gb_item_form(get->item) == GB_FORM_EXTENTS ||
        atomic_load_explicit(&segment->written, memory_order_acquire) >= need) {
        return 0;
    }
    int rc = copy_unwritten(get, segment, piece->at, piece->data + piece->skew,
                            piece->to - piece->from, need);
    if (rc < 0 || rc == GB_PEEKED_NOTHING) {
        return rc;
    }
    /* Bytes from write blocks need no verification, unless they may belong to a damaged value that
     * garbage collection has moved. Such records end at or before `marked_end`. */
    bool trusted = rc == GB_PEEKED_BLOCKS && piece->at >= atomic_load(&segment->marked_end);
    rc = trusted ? 1 : verify_unwritten(get, piece, view, need);
    if (rc == 1) {
        piece->trusted = true;
        piece->state = GB_PIECE_READY;
        piece->result = (int32_t)piece->len;
    }
    return rc;
}

/* Describes in `piece` the next read, from get->plan_at on, and sets *read_from to its aligned
 * offset in the segment. Returns true if the read includes the piece's checksums. */
static bool choose_piece(struct gb_get *get, const struct extent_view *view, struct gb_piece *piece,
                         uint64_t *read_from)
{
    uint32_t alignment = alignment_of(get, view->segment);
    /* Go back to the start of the checksum unit, but do not read resident bytes again. */
    uint64_t from = gb_max(gb_align_down(get->plan_at, GB_UNIT), get->resident);
    uint64_t to = choose_end(get, view, from);
    uint64_t at = view->offset + (from - view->start);
    uint64_t payload_end = view->offset + (to - view->start);
    uint64_t first_unit = (from - view->start) / GB_UNIT;
    uint64_t table = gb_table_offset(view->offset, view->len);
    uint64_t table_end = table + gb_units(to - view->start) * GB_SUM_SIZE;
    *read_from = gb_align_down(at, alignment);
    /* A piece that reaches the extent's end also reads the checksums after it, if they fit in the
     * buffer and the get does not use a window yet. */
    bool with_checksums =
        to == view->start + view->len && !get->windows[0].used &&
        gb_align_up(table_end, alignment) - *read_from <= get->reader->buffer_bytes;
    uint64_t read_end = gb_align_up(with_checksums ? table_end : payload_end, alignment);
    *piece = (struct gb_piece){
        .get = get,
        .segment = view->segment,
        .from = from,
        .to = to,
        .at = at,
        .skew = (uint32_t)(at - *read_from),
        .checksums_at = (uint32_t)(table + first_unit * GB_SUM_SIZE - *read_from),
        .len = (uint32_t)(read_end - *read_from),
        .state = GB_PIECE_READING,
    };
    GB_ASSERT(piece->len <= get->reader->buffer_bytes);
    return with_checksums;
}

/* Fills a piece that has its buffer and uses no shared read: copies it from write blocks, or
 * prepares its device read and, unless `with_checksums`, gets a window. Returns 0, or an error
 * after releasing the buffer and the window. */
static int read_piece(struct gb_get *get, const struct extent_view *view, struct gb_piece *piece,
                      bool with_checksums)
{
    struct goblin_reader *reader = get->reader;
    uint64_t first_unit = (piece->from - view->start) / GB_UNIT;
    uint64_t unit_end = gb_units(piece->to - view->start);
    /* The device must have the whole table, because a window also serves later pieces. */
    uint64_t table_end =
        gb_table_offset(view->offset, view->len) + gb_units(view->len) * GB_SUM_SIZE;
    int rc =
        fetch_unwritten(get, piece, view, gb_align_up(table_end, alignment_of(get, view->segment)));
    if (rc == 0 && !with_checksums) {
        rc = get_window(get, view, first_unit, unit_end - first_unit, &piece->window);
    }
    if (rc == 0) {
        /* Time the first read of the tail: its latency determines the length of the cover. */
        if (!get->first_planned && !get->ahead.is_running &&
            gb_cover_has_link(&reader->store->residency.cover)) {
            piece->queued_ns = gb_clock_ns();
        }
        gb_drive_cache_read_segment(get->reader->store->drives, view->segment, piece->at);
        rc = start_piece(get, piece);
    }
    if (rc < 0) {
        if (piece->window != NULL) {
            piece->window->refs--;
        }
        if (piece->buffer != GB_NO_BUFFER) {
            gb_reader_free_buffer(reader, piece->buffer);
        }
        return rc;
    }
    return 0;
}

/* Plans the next piece, from the get's shared read if possible. Returns 0, 1 if no buffer is free,
 * or an error. */
static int plan_piece(struct gb_get *get, const struct extent_view *view, struct gb_piece *piece)
{
    uint64_t read_from = 0;
    bool with_checksums = choose_piece(get, view, piece, &read_from);
    if (with_checksums && gb_shared_read_attach(get->shared_read, piece, read_from)) {
        return 0;
    }
    uint32_t alignment = gb_store_drive(get->reader->store, view->segment)->alignment.memory;
    if (!choose_destination(get, piece, alignment)) {
        return 1;
    }
    return read_piece(get, view, piece, with_checksums);
}

/* Returns whether further reads must wait for the first piece of a long tail. That piece is read
 * alone: together with the others it would arrive much later, and the client is waiting for the
 * bytes that follow the head. */
static bool must_wait_for_first(const struct gb_get *get)
{
    return get->first_planned && get->piece_count > 0 && !get->tail_delivered &&
           get->end - get->plan_at > LONG_TAIL && !get->ahead.is_running;
}

/* Returns whether bytes remain to be read, and the reader's depth and the read-ahead limit allow
 * another piece. */
static bool may_plan_more(const struct gb_get *get)
{
    const struct goblin_reader *reader = get->reader;
    unsigned reading = gb_ahead_has_grown(&get->ahead) ? get->in_flight : get->piece_count;
    return get->plan_at < gb_limit_read_end(get) && reading < reader->depth &&
           gb_ahead_allows(&get->ahead, get->piece_count + get->held_buffers, reader->buffers_free,
                           reader->buffer_count);
}

int gb_tail_plan(struct gb_get *get)
{
    struct goblin_reader *reader = get->reader;
    while (may_plan_more(get)) {
        if (must_wait_for_first(get)) {
            return 0;
        }
        struct extent_view view;
        int rc = find_extent(get, get->plan_at, &view);
        if (rc < 0) {
            return rc;
        }
        unsigned slot = (get->piece_head + get->piece_count) % GB_DEPTH_MAX;
        struct gb_piece *piece = &get->pieces[slot];
        rc = plan_piece(get, &view, piece);
        /* Both windows are in use, or the queue is full. Planning resumes when an earlier read or
         * piece of this get finishes. If there is none, the request could never continue. */
        if (rc == -EAGAIN) {
            return get->in_flight > 0 || get->piece_count > 0 ? 0 : -EIO;
        }
        if (rc < 0) {
            return rc;
        }
        if (rc > 0) {
            reader->starved = true;
            return 0;
        }
        get->piece_count++;
        get->first_planned = true;
        get->plan_at = piece->to;
        /* The metadata has now been planned. If the range begins later, skip the bytes in
         * between. */
        if (get->want_meta && get->plan_at < get->start && piece->to >= get->meta_len) {
            get->plan_at = get->start;
        }
    }
    return 0;
}

/* An error recurs when the reads are planned again. */
void gb_tail_keep_drive_busy(struct gb_get *get)
{
    if (gb_ahead_has_grown(&get->ahead) && get->in_flight == 0 && gb_tail_plan(get) == 0 &&
        get->in_flight > 0) {
        (void)get->reader->queue->io->ops->queue_submit(get->reader->queue);
    }
}

/* ---- completed reads ------------------------------------------------------------------------ */

void gb_tail_complete(void *tag, int32_t result)
{
    unsigned char *owner = (unsigned char *)tag - (uintptr_t)tag % GB_TAGS;
    switch ((enum gb_tag)((uintptr_t)tag % GB_TAGS)) {
    case GB_TAG_WINDOW: {
        struct gb_window *window = (struct gb_window *)(void *)owner;
        GB_DEV_ASSERT(window->reading && window->get->in_flight > 0);
        window->reading = false;
        window->result = result;
        window->get->in_flight--;
        window->get->dormant = false;
        break;
    }
    case GB_TAG_SHARED_READ:
        gb_shared_read_complete((struct gb_shared_read *)(void *)owner, result);
        break;
    default: {
        struct gb_piece *piece = (struct gb_piece *)(void *)owner;
        GB_DEV_ASSERT(piece->state == GB_PIECE_READING && piece->get->in_flight > 0);
        piece->state = GB_PIECE_READY;
        piece->result = result;
        if (piece->queued_ns != 0) {
            gb_cover_observe(&piece->get->reader->store->residency.cover,
                             gb_clock_ns() - piece->queued_ns);
        }
        piece->get->in_flight--;
        piece->get->dormant = false;
        break;
    }
    }
}

static int32_t result_of(const struct gb_piece *piece)
{
    return piece->shared_read != NULL ? gb_shared_read_result(piece) : piece->result;
}

/* Returns the checksums of the piece's units, or NULL if their read failed or ended before them. A
 * short read is not an error in itself: the file may end with the record, before the aligned end of
 * the read. */
static const unsigned char *find_checksums(const struct gb_piece *piece,
                                           const struct extent_view *view)
{
    const struct gb_window *window = piece->window;
    uint64_t first_unit = (piece->from - view->start) / GB_UNIT;
    uint64_t count = gb_units(piece->to - view->start) - first_unit;
    const unsigned char *from = window == NULL ? piece->data : window->data;
    const unsigned char *checksums =
        window == NULL ? from + piece->checksums_at
                       : window->checksums + (first_unit - window->first) * GB_SUM_SIZE;
    int32_t result = window == NULL ? result_of(piece) : window->result;
    uint64_t end = (uint64_t)(checksums - from) + count * GB_SUM_SIZE;
    return result >= 0 && (uint64_t)result >= end ? checksums : NULL;
}

int gb_tail_verify(const struct gb_get *get, const struct gb_piece *piece)
{
    GB_DEV_ASSERT(piece->window == NULL || !piece->window->reading);
    if (piece->trusted) {
        return 0;
    }
    struct extent_view view;
    int rc = find_extent(get, piece->from, &view);
    if (rc < 0) {
        return rc;
    }
    const unsigned char *checksums = find_checksums(piece, &view);
    int32_t result = result_of(piece);
    int32_t window_result = piece->window != NULL ? piece->window->result : 0;
    if (result < 0 || window_result < 0) {
        return gb_error_of_read(result < 0 ? result : window_result);
    }
    if (checksums == NULL || (uint64_t)result < piece->skew + (piece->to - piece->from)) {
        return GOBLIN_ECORRUPT; /* the file has been truncated */
    }
    return verify_units(get, piece, &view, checksums);
}

bool gb_tail_retry(struct gb_get *get, struct gb_piece *piece)
{
    GB_ASSERT(piece->shared_read == NULL && piece->state == GB_PIECE_READY);
    if (++piece->retries == GB_READ_TRIES) {
        return false;
    }
    bool window_failed = piece->window != NULL && piece->window->result < 0;
    int rc = window_failed ? start_window(get, piece->window, piece->segment) : 0;
    if (rc != 0) {
        return false;
    }
    if (piece->result >= 0) {
        return true;
    }
    return start_piece(get, piece) == 0;
}

void gb_tail_release(struct gb_get *get, struct gb_piece *piece, bool keep_buffer)
{
    GB_ASSERT(piece == &get->pieces[get->piece_head]);
    GB_DEV_ASSERT(get->piece_count > 0);
    if (piece->window != NULL) {
        GB_DEV_ASSERT(piece->window->refs > 0);
        piece->window->refs--;
    }
    if (piece->shared_read != NULL) {
        gb_shared_read_detach(piece);
    } else if (piece->buffer != GB_NO_BUFFER && !keep_buffer) {
        gb_reader_free_buffer(get->reader, piece->buffer);
    } else if (piece->buffer != GB_NO_BUFFER && get->reader->buffers[piece->buffer].slices == 0) {
        get->reader->buffers[piece->buffer].holder = get;
        get->held_buffers++;
    }
    get->piece_head = (get->piece_head + 1) % GB_DEPTH_MAX;
    get->piece_count--;
}
