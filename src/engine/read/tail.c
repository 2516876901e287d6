/* Reading tails: which stretches, with which sums, and whether they are what was written. */
#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/disk/drive_read.h"
#include "engine/log/drive_cache.h"
#include "engine/log/lane.h"
#include "engine/read/reader_internal.h"
#include "engine/util/error_kinds.h"

#define LONG_TAIL    (512 * GB_KIB)
#define SLICES_LEAST 8u /* that fit a buffer, for a read to share one */

/* One stretch of payload that lies in one piece on disk. */
struct extent_view {
    uint32_t number;
    uint64_t start; /* payload position of its first byte */
    uint64_t len;
    struct gb_segment *segment;
    uint64_t offset; /* of its first byte in the segment */
};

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

/* ---- what to read -------------------------------------------------------------------------- */

static int queue_read(struct gb_get *get, const struct gb_operation *read)
{
    struct goblin_reader *reader = get->reader;
    int rc = reader->queue->io->ops->queue_prepare(reader->queue, read);
    if (rc == 0) {
        get->in_flight++;
        gb_tally_add(&reader->tally, GB_COUNT_device_reads, 1);
        gb_tally_add(&reader->tally, GB_COUNT_device_read_bytes, read->len);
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

/* A window that holds the sums of units [first, first + count): one that is there, or a new read.
 * 0: *out is set; -EAGAIN: both windows are in use. */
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
        atomic_fetch_add(&get->reader->store->budget.read, GB_WINDOW_BYTES);
    }
    uint32_t alignment = alignment_of(get, view->segment);
    uint64_t table = gb_table_offset(view->offset, view->len);
    uint64_t from = gb_align_down(table + first * GB_SUM_SIZE, alignment);
    uint32_t skew = (uint32_t)(table + first * GB_SUM_SIZE - from);
    uint64_t most = gb_min((GB_WINDOW_BYTES - skew) / GB_SUM_SIZE, gb_units(view->len) - first);
    GB_ASSERT(most >= count);
    spare->offset = from;
    spare->len = (uint32_t)gb_align_up(skew + most * GB_SUM_SIZE, alignment);
    int rc = start_window(get, spare, view->segment);
    if (rc < 0) {
        return rc;
    }
    spare->get = get;
    spare->used = true;
    spare->extent = view->number;
    spare->first = first;
    spare->count = most;
    spare->sums = spare->data + skew;
    spare->refs = 1;
    *out = spare;
    return 0;
}

/* Where the piece lands: at its final place in the buffer of goblin_load if that is aligned, else
 * in one of the reader's. A request's last read shares that if it is short; no other does, because
 * `ahead` counts whole buffers. False: there is no room. */
static bool place_piece(struct gb_get *get, struct gb_piece *piece, uint32_t alignment)
{
    struct goblin_reader *reader = get->reader;
    piece->buffer = GB_NO_BUFFER;
    if (get->load != NULL && piece->skew == 0 && piece->from >= get->meta_len) {
        uint64_t at = piece->from - get->meta_len;
        /* Only behind the value's end may a read bring more than payload: sums, padding. */
        bool exact = piece->len == piece->to - piece->from || piece->to == get->size;
        if (exact && at % alignment == 0 && at + piece->len <= get->load->capacity) {
            piece->data = get->load->data + at;
            return true;
        }
    }
    bool shares = piece->to >= get->end && piece->len <= reader->buffer_bytes / SLICES_LEAST;
    piece->data = shares ? gb_reader_take_slice(reader, piece->len, &piece->buffer)
                         : gb_reader_take_buffer(reader, &piece->buffer);
    return piece->data != NULL;
}

/* How far one read goes from `from`, inside the extent and the range. */
static uint64_t choose_end(const struct gb_get *get, const struct extent_view *view, uint64_t from)
{
    const struct goblin_options *options = &get->reader->store->options;
    uint64_t limit = gb_min(view->start + view->len, gb_align_up(get->end, GB_UNIT));
    uint64_t chunk = get->first_planned ? options->chunk_bytes : options->first_chunk_bytes;
    /* A little more than a chunk is not worth another read. */
    if (limit - from <= gb_min(chunk + chunk / 2, options->chunk_bytes)) {
        return limit;
    }
    return gb_align_down(from + chunk, GB_UNIT);
}

static int verify_units(const struct gb_get *get, const struct gb_piece *piece,
                        const struct extent_view *view, const unsigned char *sums)
{
    const unsigned char *bytes = piece->data + piece->skew;
    for (uint64_t at = piece->from; at < piece->to; sums += GB_SUM_SIZE) {
        uint64_t unit = gb_align_down(at, GB_UNIT);
        uint64_t end = gb_min(unit + GB_UNIT, piece->to);
        uint64_t offset = view->offset + (unit - view->start);
        size_t len = (size_t)(end - at);
        uint64_t sum = 0;
        if (at == unit) {
            sum = gb_unit_sum(bytes, len, piece->segment->salt, offset);
        } else {
            /* The unit's first bytes are resident. */
            sum = gb_unit_sum2(gb_item_bytes(get->item) + unit, (size_t)(at - unit), bytes, len,
                               piece->segment->salt, offset);
        }
        if (sum != gb_load_le64(sums)) {
            return GOBLIN_ECORRUPT;
        }
        bytes += len;
        at = end;
    }
    return 0;
}

/* Copies bytes that the device may not have yet. Only a blocking request waits for a write: the
 * thread of a submitted one has others to serve. Returns an enum gb_lane_peeked, or an error. */
static int copy_unwritten(const struct gb_get *get, struct gb_segment *segment, uint64_t offset,
                          void *to, uint64_t len, uint64_t need)
{
    struct gb_lane *lane = &get->reader->store->lanes[segment->lane];
    return get->answer == NULL ? gb_lane_peek(lane, segment, offset, to, (uint32_t)len, need)
                               : gb_lane_fetch(lane, segment, offset, to, (uint32_t)len, need);
}

/* 1: the piece is right; 0: it has to be read from the device after all. */
static int verify_unwritten(struct gb_get *get, const struct gb_piece *piece,
                            const struct extent_view *view, uint64_t need)
{
    unsigned char sums[GB_WINDOW_BYTES];
    uint64_t first = (piece->from - view->start) / GB_UNIT;
    uint64_t len = (gb_units(piece->to - view->start) - first) * GB_SUM_SIZE;
    GB_ASSERT(len <= sizeof(sums));
    uint64_t table = gb_table_offset(view->offset, view->len);
    int rc = copy_unwritten(get, view->segment, table + first * GB_SUM_SIZE, sums, len, need);
    if (rc < 0 || rc == GB_PEEKED_NOTHING) {
        return rc;
    }
    rc = verify_units(get, piece, view, sums);
    return rc < 0 ? rc : 1;
}

/* Bytes that the device does not have yet come from the lane's blocks. 1: done. */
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
    /* A write block is trusted, unless garbage collection has moved a damaged value into it. */
    bool trusted = rc == GB_PEEKED_BLOCKS && piece->at >= atomic_load(&segment->marked_end);
    rc = trusted ? 1 : verify_unwritten(get, piece, view, need);
    if (rc == 1) {
        piece->trusted = true;
        piece->state = GB_PIECE_READY;
        piece->result = (int32_t)piece->len;
    }
    return rc;
}

/* Chooses the stretch from the next position on that one read brings. True: its sums come along. */
static bool choose_piece(struct gb_get *get, const struct extent_view *view, struct gb_piece *piece,
                         uint64_t *read_from)
{
    uint32_t alignment = alignment_of(get, view->segment);
    uint64_t from = gb_max(gb_align_down(get->plan_at, GB_UNIT), get->resident);
    uint64_t to = choose_end(get, view, from);
    uint64_t at = view->offset + (from - view->start);
    uint64_t payload_end = view->offset + (to - view->start);
    uint64_t first_unit = (from - view->start) / GB_UNIT;
    uint64_t table = gb_table_offset(view->offset, view->len);
    uint64_t table_end = table + gb_units(to - view->start) * GB_SUM_SIZE;
    *read_from = gb_align_down(at, alignment);
    /* A stretch up to the extent's end brings its sums along if they fit. */
    bool along = to == view->start + view->len && !get->windows[0].used &&
                 gb_align_up(table_end, alignment) - *read_from <= get->reader->buffer_bytes;
    uint64_t read_end = gb_align_up(along ? table_end : payload_end, alignment);
    *piece = (struct gb_piece){
        .get = get,
        .segment = view->segment,
        .from = from,
        .to = to,
        .at = at,
        .skew = (uint32_t)(at - *read_from),
        .sums = (uint32_t)(table + first_unit * GB_SUM_SIZE - *read_from),
        .len = (uint32_t)(read_end - *read_from),
        .state = GB_PIECE_READING,
    };
    GB_ASSERT(piece->len <= get->reader->buffer_bytes);
    return along;
}

/* Reads the piece that was chosen, and its sums if they do not come along, for this request alone.
 */
static int read_piece(struct gb_get *get, const struct extent_view *view, struct gb_piece *piece,
                      bool along)
{
    struct goblin_reader *reader = get->reader;
    uint64_t first_unit = (piece->from - view->start) / GB_UNIT;
    uint64_t unit_end = gb_units(piece->to - view->start);
    uint64_t table_end = gb_table_offset(view->offset, view->len) + unit_end * GB_SUM_SIZE;
    int rc =
        fetch_unwritten(get, piece, view, gb_align_up(table_end, alignment_of(get, view->segment)));
    if (rc == 0 && !along) {
        rc = get_window(get, view, first_unit, unit_end - first_unit, &piece->window);
    }
    if (rc == 0) {
        if (!get->first_planned && gb_cover_has_link(&reader->store->residency.cover)) {
            piece->queued_ns = gb_clock_ns();
        }
        gb_drive_cache_read(&get->reader->store->drives[view->segment->drive].cache);
        rc = start_piece(get, piece);
    }
    if (rc < 0) {
        if (piece->window != NULL) {
            piece->window->refs--;
        }
        if (piece->buffer != GB_NO_BUFFER) {
            gb_reader_give_buffer(reader, piece->buffer);
        }
        return rc;
    }
    return 0;
}

/* 1: there is no buffer for it. */
static int plan_piece(struct gb_get *get, const struct extent_view *view, struct gb_piece *piece)
{
    uint64_t read_from = 0;
    bool along = choose_piece(get, view, piece, &read_from);
    if (along && gb_run_take(get->run, piece, read_from)) {
        return 0;
    }
    uint32_t alignment = gb_store_drive(get->reader->store, view->segment)->alignment.memory;
    return place_piece(get, piece, alignment) ? read_piece(get, view, piece, along) : 1;
}

/* A long tail's first chunk goes to the device alone: beside the others it would come much later,
 * and the bytes that follow the head are the ones that somebody waits for. */
static bool waits_for_first(const struct gb_get *get)
{
    return get->first_planned && get->piece_count > 0 && !get->tail_handed &&
           get->end - get->plan_at > LONG_TAIL;
}

static bool may_read_on(const struct gb_get *get)
{
    return get->plan_at < get->end && get->piece_count < get->reader->depth &&
           (get->ahead == 0 || get->piece_count + get->held < get->ahead);
}

int gb_tail_plan(struct gb_get *get)
{
    struct goblin_reader *reader = get->reader;
    while (may_read_on(get)) {
        if (waits_for_first(get)) {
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
        /* Metadata that lies apart from the range is read first. */
        if (get->want_meta && get->plan_at < get->start && piece->to >= get->meta_len) {
            get->plan_at = get->start;
        }
    }
    return 0;
}

/* ---- what came ----------------------------------------------------------------------------- */

void gb_tail_complete(void *tag, int32_t result)
{
    unsigned char *what = (unsigned char *)tag - (uintptr_t)tag % GB_TAGS;
    switch ((enum gb_tag)((uintptr_t)tag % GB_TAGS)) {
    case GB_TAG_WINDOW: {
        struct gb_window *window = (struct gb_window *)(void *)what;
        window->reading = false;
        window->result = result;
        window->get->in_flight--;
        window->get->dormant = false;
        break;
    }
    case GB_TAG_RUN:
        gb_run_complete((struct gb_run *)(void *)what, result);
        break;
    default: {
        struct gb_piece *piece = (struct gb_piece *)(void *)what;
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
    return piece->run != NULL ? gb_run_result(piece) : piece->result;
}

/* The sum of the piece's first unit, and those of the others behind it; NULL if they did not all
 * come. A file may end with the record, short of what the read's alignment asked for. */
static const unsigned char *find_sums(const struct gb_piece *piece, const struct extent_view *view)
{
    const struct gb_window *window = piece->window;
    uint64_t first_unit = (piece->from - view->start) / GB_UNIT;
    uint64_t count = gb_units(piece->to - view->start) - first_unit;
    const unsigned char *from = window == NULL ? piece->data : window->data;
    const unsigned char *sums = window == NULL
                                    ? from + piece->sums
                                    : window->sums + (first_unit - window->first) * GB_SUM_SIZE;
    int32_t result = window == NULL ? result_of(piece) : window->result;
    uint64_t end = (uint64_t)(sums - from) + count * GB_SUM_SIZE;
    return result >= 0 && (uint64_t)result >= end ? sums : NULL;
}

int gb_tail_verify(const struct gb_get *get, const struct gb_piece *piece)
{
    if (piece->trusted) {
        return 0;
    }
    struct extent_view view;
    int rc = find_extent(get, piece->from, &view);
    if (rc < 0) {
        return rc;
    }
    const unsigned char *sums = find_sums(piece, &view);
    int32_t result = result_of(piece);
    int32_t sums_result = piece->window != NULL ? piece->window->result : 0;
    if (result < 0 || sums_result < 0) {
        return gb_error_of_read(result < 0 ? result : sums_result);
    }
    if (sums == NULL || (uint64_t)result < piece->skew + (piece->to - piece->from)) {
        return GOBLIN_ECORRUPT; /* the file has been truncated */
    }
    return verify_units(get, piece, &view, sums);
}

bool gb_tail_retry(struct gb_get *get, struct gb_piece *piece)
{
    GB_ASSERT(piece->run == NULL && piece->state == GB_PIECE_READY);
    if (++piece->retries == GB_READ_TRIES) {
        return false;
    }
    bool window_failed = piece->window != NULL && piece->window->result < 0;
    int rc = window_failed ? start_window(get, piece->window, piece->segment) : 0;
    return rc == 0 && (piece->result >= 0 || start_piece(get, piece) == 0);
}

void gb_tail_release(struct gb_get *get, struct gb_piece *piece, bool keep_buffer)
{
    GB_ASSERT(piece == &get->pieces[get->piece_head]);
    if (piece->window != NULL) {
        piece->window->refs--;
    }
    if (piece->run != NULL) {
        gb_run_release(piece);
    } else if (piece->buffer != GB_NO_BUFFER && !keep_buffer) {
        gb_reader_give_buffer(get->reader, piece->buffer);
    } else if (piece->buffer != GB_NO_BUFFER && get->reader->buffers[piece->buffer].slices == 0) {
        get->reader->buffers[piece->buffer].holder = get;
        get->held++;
    }
    get->piece_head = (get->piece_head + 1) % GB_DEPTH_MAX;
    get->piece_count--;
}
