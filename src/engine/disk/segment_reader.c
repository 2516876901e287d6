/* Tapes: summaries where a segment has them, else the scan of every block. */
#include "engine/disk/segment_reader.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/error.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/disk/drive_read.h"
#include "engine/format/damaged_units.h"
#include "engine/util/error_kinds.h"

#define WINDOW        (1 * GB_MIB)
#define WINDOW_NARROW (128 * GB_KIB)
#define WINDOW_SLACK  (64 * GB_KIB + 2 * (uint64_t)GB_BLOCK)
#define SUMS_AT_ONCE  256u /* of 4 MiB */

static void init(struct gb_segment_reader *tape, const struct gb_segments *segments,
                 const struct gb_segment *segment)
{
    *tape = (struct gb_segment_reader){
        .segment = segment,
        .drive = &segments->drives[segment->drive],
        .segment_bytes = segments->segment_bytes,
        .tally = segments->tally,
    };
}

static int make_window(struct gb_segment_reader *tape, uint64_t bytes)
{
    void *window = NULL;
    if (posix_memalign(&window, GB_BLOCK, bytes + WINDOW_SLACK) != 0) {
        return -ENOMEM;
    }
    tape->window = window;
    tape->window_bytes = bytes;
    return 0;
}

int gb_segment_reader_open(struct gb_segment_reader *tape, const struct gb_segments *segments,
                           const struct gb_segment *segment)
{
    init(tape, segments, segment);
    return make_window(tape, WINDOW);
}

int gb_segment_reader_open_narrow(struct gb_segment_reader *tape,
                                  const struct gb_segments *segments,
                                  const struct gb_segment *segment)
{
    init(tape, segments, segment);
    return make_window(tape, WINDOW_NARROW);
}

void gb_segment_reader_close(struct gb_segment_reader *tape)
{
    if (tape->ahead != NULL) {
        gb_readahead_end(tape->ahead);
        tape->ahead = NULL;
    }
    free(tape->window);
    tape->window = NULL;
}

/* Behind them lie the second header, which may be unreadable, and the footer. */
static uint64_t end_of_records(const struct gb_segment_reader *tape)
{
    return tape->segment_bytes - GB_SEGMENT_TRAILER;
}

void gb_segment_reader_read_ahead(struct gb_segment_reader *tape, struct gb_readahead *ahead)
{
    tape->ahead = ahead;
    gb_readahead_begin(ahead, tape->segment->file, end_of_records(tape));
}

void gb_segment_reader_forget(struct gb_segment_reader *tape)
{
    tape->window_len = 0;
}

/* Fills the window block by block, with zeros for those that are bad and given up. */
static int64_t read_around_bad_blocks(struct gb_segment_reader *tape, uint64_t from, uint64_t len)
{
    memset(tape->window, 0, len);
    int64_t n = 0;
    for (uint64_t at = 0; n >= 0 && at < len; at += GB_BLOCK) {
        n = tape->losses->probe(tape->losses_arg, tape->segment);
        if (n < 0) {
            break;
        }
        n = gb_drive_read(tape->drive, tape->segment->file, tape->window + at, GB_BLOCK, from + at,
                          &tape->bad_block);
        /* The second probe shows that no outage has begun since the first. */
        if (n < 0 && tape->bad_block && tape->losses->probe(tape->losses_arg, tape->segment) == 0) {
            memset(tape->window + at, 0, GB_BLOCK);
            n = tape->losses->give_up(tape->losses_arg, tape->segment, (int)n);
        }
    }
    return n < 0 ? n : (int64_t)len;
}

int gb_segment_reader_at(struct gb_segment_reader *tape, uint64_t offset, uint32_t len,
                         const unsigned char **bytes)
{
    GB_ASSERT(len <= 64 * GB_KIB);
    if (offset + len > tape->segment_bytes) {
        return -ENODATA;
    }
    if (offset < tape->window_offset || offset + len > tape->window_offset + tape->window_len) {
        tape->window_len = 0;
        if (tape->ahead != NULL && gb_readahead_copy(tape->ahead, offset, len, tape->window)) {
            *bytes = tape->window;
            return 0;
        }
        struct gb_file *file = tape->segment->file;
        uint64_t from = gb_align_down(offset, GB_BLOCK);
        uint64_t end = end_of_records(tape);
        end = offset + len <= end ? end : tape->segment_bytes;
        uint64_t want = gb_min(tape->window_bytes + WINDOW_SLACK, end - from);
        int64_t n = file->io->ops->file_read(file, tape->window, want, from);
        if (n < 0) {
            /* Only the blocks that are needed, because a neighbour may be the bad one. */
            want = gb_align_up(offset + len, GB_BLOCK) - from;
            n = gb_drive_read(tape->drive, file, tape->window, want, from, &tape->bad_block);
        }
        if (n < 0 && tape->bad_block && tape->losses != NULL) {
            n = read_around_bad_blocks(tape, from, want);
        }
        if (n < 0) {
            return (int)n;
        }
        /* A file that a crash left short reads as if it had been given its size. */
        memset(tape->window + n, 0, want - (uint64_t)n);
        tape->window_offset = from;
        tape->window_len = want;
        if (tape->tally != NULL) {
            gb_tally_add_shared(tape->tally, GB_COUNT_device_reads, 1);
            gb_tally_add_shared(tape->tally, GB_COUNT_device_read_bytes, (uint64_t)n);
        }
    }
    *bytes = tape->window + (offset - tape->window_offset);
    return 0;
}

/* What the table says of units that were summed, beginning with number `first`. */
static int compare(struct gb_segment_reader *tape, const struct gb_part *part, uint64_t first,
                   const uint64_t *sums, uint32_t count)
{
    const unsigned char *bytes = NULL;
    uint64_t table = gb_table_offset(part->offset, part->len);
    int rc = gb_segment_reader_at(tape, table + first * GB_SUM_SIZE, count * GB_SUM_SIZE, &bytes);
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        uint64_t stored = gb_load_le64(bytes + (size_t)i * GB_SUM_SIZE);
        bool passes = stored == sums[i] || (part->marks_pass && stored == gb_marked_sum(sums[i]));
        rc = passes ? 0 : GOBLIN_ECORRUPT;
    }
    return rc;
}

int gb_segment_reader_part(struct gb_segment_reader *tape, const struct gb_part *part,
                           unsigned char *out)
{
    /* The table lies behind the payload: it is looked at last, so that the window goes forward. */
    uint64_t sums[SUMS_AT_ONCE];
    uint32_t count = 0;
    int rc = 0;
    GB_ASSERT(part->from % GB_UNIT == 0 && part->to <= part->len);
    for (uint64_t at = part->from; rc == 0 && at < part->to; at += GB_UNIT) {
        uint32_t n = (uint32_t)gb_min(GB_UNIT, part->to - at);
        const unsigned char *bytes = NULL;
        rc = gb_segment_reader_at(tape, part->offset + at, n, &bytes);
        if (rc < 0) {
            break;
        }
        sums[count++] = gb_unit_sum(bytes, n, tape->segment->salt, part->offset + at);
        if (out != NULL) {
            memcpy(out + (at - part->from), bytes, n);
        }
        if (count == SUMS_AT_ONCE || at + n == part->to) {
            rc = compare(tape, part, at / GB_UNIT + 1 - count, sums, count);
            count = 0;
        }
    }
    return rc;
}

int gb_segment_reader_payload(struct gb_segment_reader *tape, uint64_t offset, uint64_t len,
                              unsigned char *out)
{
    const struct gb_part whole = {.offset = offset, .len = len, .to = len};
    return gb_segment_reader_part(tape, &whole, out);
}

int gb_segment_reader_complete(struct gb_segment_reader *tape, uint64_t offset, uint64_t len)
{
    const struct gb_part whole = {.offset = offset, .len = len, .to = len, .marks_pass = true};
    return gb_segment_reader_part(tape, &whole, NULL);
}

/* ---- by summary ---------------------------------------------------------------------------- */

/* Decodes the next entries from *at on, as many as are told of at once. Returns how many. */
static int decode_some(struct gb_entry *some, const unsigned char *entries, uint64_t len,
                       uint64_t *at)
{
    unsigned count = 0;
    while (*at < len && count < GB_SEGMENT_READER_PREVIEW) {
        int n = gb_entry_decode(&some[count], entries + *at, len - *at);
        if (n < 0) {
            return n;
        }
        *at += (uint64_t)n;
        count++;
    }
    return (int)count;
}

static int visit_piece(const struct gb_segment_reader *tape, const unsigned char *entries,
                       uint64_t len, gb_segment_reader_fn visit, void *arg)
{
    struct gb_entry some[GB_SEGMENT_READER_PREVIEW];
    uint64_t at = 0;
    while (at < len) {
        int count = decode_some(some, entries, len, &at);
        bool shown = count > 0 && tape->preview != NULL;
        uint32_t done = shown ? tape->preview(arg, some, (size_t)count) : 0;
        for (int i = 0; i < count; i++) {
            int rc = (done >> i & 1) != 0 ? 0 : visit(arg, &some[i]);
            if (rc != 0) {
                return rc;
            }
        }
        if (count < 0) {
            return count;
        }
    }
    return 0;
}

static int load_piece(struct gb_segment_reader *tape, uint64_t offset, unsigned char **entries,
                      uint64_t *len)
{
    const unsigned char *bytes = NULL;
    int rc = gb_segment_reader_at(tape, offset, GB_RECORD_HEADER, &bytes);
    if (rc < 0) {
        return rc;
    }
    struct gb_record record;
    rc = gb_record_decode(&record, tape->segment->salt, offset, bytes, GB_RECORD_HEADER);
    if (rc < 0 || record.type != GB_RECORD_SUMMARY || record.size > tape->segment_bytes) {
        return GOBLIN_ECORRUPT;
    }
    struct gb_layout layout;
    gb_record_layout(&record, offset, &layout);
    *len = layout.payload_len;
    *entries = malloc(layout.payload_len);
    if (*entries == NULL) {
        return -ENOMEM;
    }
    return gb_segment_reader_payload(tape, layout.payload_offset, layout.payload_len, *entries);
}

/* Whether a footer or summary is of no use, so that only a scan can list the records. An outage or
 * a lack of memory is no reason for that: a scan discards damaged values, which a summary lists. */
static bool is_unusable(const struct gb_segment_reader *tape, int rc)
{
    bool wrong = rc < 0 && !gb_error_is_errno(rc);
    return wrong || rc == -ENODATA || (rc < 0 && rc != -ENOMEM && tape->bad_block);
}

static int read_footer(struct gb_segment_reader *tape, struct gb_segment_footer *footer)
{
    const unsigned char *bytes = NULL;
    int rc = gb_segment_reader_at(tape, tape->segment_bytes - GB_SEGMENT_FOOTER, GB_SEGMENT_FOOTER,
                                  &bytes);
    if (rc == 0) {
        rc = gb_segment_footer_decode(footer, tape->segment->salt, bytes);
    }
    if (rc == 0 && footer->generation != tape->segment->generation) {
        rc = GOBLIN_ECORRUPT;
    }
    return is_unusable(tape, rc) ? GOBLIN_ECORRUPT : rc;
}

int gb_segment_reader_has_footer(struct gb_segment_reader *tape)
{
    struct gb_segment_footer footer;
    int rc = read_footer(tape, &footer);
    return rc == GOBLIN_ECORRUPT ? 0 : rc < 0 ? rc : 1;
}

/* Loads all pieces before the first visit, so that a bad one can still send us to the scan. */
static int by_summary(struct gb_segment_reader *tape, const struct gb_segment_footer *footer,
                      gb_segment_reader_fn visit, void *arg)
{
    uint32_t count = footer->piece_count;
    unsigned char **pieces = calloc(count + 1, sizeof(*pieces));
    uint64_t *lens = calloc(count + 1, sizeof(*lens));
    int rc = pieces != NULL && lens != NULL ? 0 : -ENOMEM;
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        rc = load_piece(tape, (uint64_t)footer->pieces[i] << 3, &pieces[i], &lens[i]);
    }
    bool usable = rc == 0;
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        rc = visit_piece(tape, pieces[i], lens[i], visit, arg);
    }
    for (uint32_t i = 0; pieces != NULL && i < count; i++) {
        free(pieces[i]);
    }
    free(pieces);
    free(lens);
    return !usable && is_unusable(tape, rc) ? GOBLIN_ECORRUPT : rc;
}

/* ---- by scanning --------------------------------------------------------------------------- */

/* 1: a record lies at `offset`; 0: none does. The entry's key is copied to `key`. */
static int scan_at(struct gb_segment_reader *tape, uint64_t offset, struct gb_entry *entry,
                   struct gb_layout *layout, unsigned char *key)
{
    const unsigned char *bytes = NULL;
    uint32_t len = (uint32_t)gb_min(GB_RECORD_HEADER + 4096, end_of_records(tape) - offset);
    int rc = gb_segment_reader_at(tape, offset, len, &bytes);
    if (rc < 0) {
        return rc == -ENODATA ? 0 : rc;
    }
    if (gb_record_decode(&entry->record, tape->segment->salt, offset, bytes, len) < 0) {
        return 0;
    }
    memcpy(key, bytes + GB_RECORD_HEADER, entry->record.key_len);
    entry->key = key;
    entry->place = offset;
    entry->resident = 0;
    entry->heat = 0;
    gb_record_layout(&entry->record, offset, layout);
    return layout->end <= end_of_records(tape) ? 1 : 0;
}

/* Behind something that does not count: the next place at which a record may begin. A flush begins
 * on a block boundary, but a block that was lost may have held the beginning of a record whose end,
 * and then others, lie in the next. */
static int find_magic(struct gb_segment_reader *tape, uint64_t *offset)
{
    for (uint64_t at = *offset + 8;;) {
        uint64_t end = gb_align_down(at, GB_BLOCK) + GB_BLOCK;
        const unsigned char *bytes = NULL;
        int rc = at + GB_RECORD_HEADER > end_of_records(tape)
                     ? -ENODATA
                     : gb_segment_reader_at(tape, at, (uint32_t)(end - at), &bytes);
        if (rc < 0) {
            *offset = tape->segment_bytes;
            return rc == -ENODATA ? 0 : rc;
        }
        /* The unwritten end of a segment is all zeros, and memcmp passes those much faster. */
        if (bytes[0] == 0 && memcmp(bytes, bytes + 1, end - at - 1) == 0) {
            at = end;
        }
        for (; at < end; at += 8, bytes += 8) {
            if (gb_record_has_magic(bytes)) {
                *offset = at;
                return 0;
            }
        }
    }
}

static bool is_in_one_block(uint64_t offset, uint64_t end)
{
    return offset / GB_BLOCK == (end - 1) / GB_BLOCK;
}

/* Of a record whose header verifies and whose payload does not. A killed process loses whole write
 * blocks: a record's end with its sums, or several units of its middle. */
static bool may_be_torn(struct gb_segment_reader *tape, uint64_t offset,
                        const struct gb_layout *layout)
{
    unsigned bad = 0;
    for (uint64_t at = 0; at < layout->payload_len && bad < 2; at += GB_UNIT) {
        const struct gb_part unit = {layout->payload_offset, layout->payload_len, at,
                                     gb_min(at + GB_UNIT, layout->payload_len), true};
        bad += gb_segment_reader_part(tape, &unit, NULL) < 0;
    }
    if (layout->payload_len > GB_UNIT || is_in_one_block(offset, layout->end)) {
        return bad > 1;
    }
    struct gb_entry next;
    struct gb_layout next_layout;
    unsigned char key[4096];
    return !is_in_one_block(layout->end - 1, layout->end + 1) ||
           scan_at(tape, layout->end, &next, &next_layout, key) != 1;
}

/* Where a record may begin and none verifies. What earlier generations left has older sequences. */
static int tell_bad_header(struct gb_segment_reader *tape, uint64_t offset, void *arg)
{
    const unsigned char *bytes = NULL;
    uint64_t end = end_of_records(tape);
    uint32_t len = (uint32_t)gb_min(GB_RECORD_HEADER + 4096, end - gb_min(end, offset));
    struct gb_discard discard = {.entry = {.place = offset}};
    struct gb_record *record = &discard.entry.record;
    if (len < GB_RECORD_HEADER || gb_segment_reader_at(tape, offset, len, &bytes) < 0 ||
        gb_record_decode(record, tape->segment->salt, offset, bytes, len) >= 0 ||
        !gb_record_guess(record, bytes) || record->sequence <= tape->segment->generation) {
        return 0;
    }
    record->key_len = (uint16_t)gb_min(record->key_len, len - GB_RECORD_HEADER);
    discard.entry.key = bytes + GB_RECORD_HEADER;
    discard.torn = !is_in_one_block(offset, offset + GB_RECORD_HEADER + record->key_len);
    return tape->discarded(arg, &discard);
}

/* Behind the last record that counts, the next begins at once or, after a flush, in a new block. */
static int tell_gap(struct gb_segment_reader *tape, uint64_t offset, void *arg)
{
    int rc = tell_bad_header(tape, offset, arg);
    uint64_t block = gb_align_up(offset, GB_BLOCK);
    return rc != 0 || block == offset ? rc : tell_bad_header(tape, block, arg);
}

static int by_scan(struct gb_segment_reader *tape, gb_segment_reader_fn visit, void *arg,
                   uint64_t *used_bytes)
{
    unsigned char key[4096];
    uint64_t offset = GB_SEGMENT_HEADER;
    uint64_t expected = offset; /* of the next record */
    *used_bytes = GB_SEGMENT_HEADER;
    while (offset + GB_RECORD_HEADER <= end_of_records(tape)) {
        struct gb_entry entry;
        struct gb_layout layout;
        int rc = scan_at(tape, offset, &entry, &layout, key);
        if (rc < 0) {
            return rc;
        }
        bool found = rc == 1;
        bool whole = found;
        if (whole && entry.record.type != GB_RECORD_EXTENT && layout.payload_len > 0) {
            rc = gb_segment_reader_complete(tape, layout.payload_offset, layout.payload_len);
            if (rc < 0 && rc != GOBLIN_ECORRUPT && rc != -ENODATA) {
                return rc;
            }
            whole = rc == 0;
        }
        if (!whole) {
            rc = 0;
            if (tape->discarded != NULL && found) {
                const struct gb_discard discard = {entry, true, may_be_torn(tape, offset, &layout)};
                rc = tape->discarded(arg, &discard);
                expected = layout.end;
            } else if (tape->discarded != NULL && offset == expected) {
                rc = tell_gap(tape, offset, arg);
            }
            rc = rc < 0 ? rc : find_magic(tape, &offset);
            if (rc < 0) {
                return rc;
            }
            continue;
        }
        rc = entry.record.type == GB_RECORD_SUMMARY ? 0 : visit(arg, &entry);
        if (rc != 0) {
            return rc;
        }
        offset = expected = layout.end;
        *used_bytes = offset;
    }
    return 0;
}

/* GOBLIN_ECORRUPT: only a scan can list the records. */
static int by_footer(struct gb_segment_reader *tape, gb_segment_reader_fn visit, void *arg,
                     uint64_t *used_bytes, bool *sealed)
{
    struct gb_segment_footer footer;
    int rc = read_footer(tape, &footer);
    if (rc < 0) {
        return rc;
    }
    *used_bytes = footer.used_bytes;
    *sealed = true;
    return by_summary(tape, &footer, visit, arg);
}

int gb_segment_reader_records(struct gb_segment_reader *tape, gb_segment_reader_fn visit, void *arg,
                              uint64_t *used_bytes, bool *sealed)
{
    /* A bad block in the footer or a summary costs no record. */
    const struct gb_segment_reader_losses *losses = tape->losses;
    tape->losses = NULL;
    int rc = by_footer(tape, visit, arg, used_bytes, sealed);
    tape->losses = losses;
    if (rc != GOBLIN_ECORRUPT) {
        return rc;
    }
    *sealed = false;
    return by_scan(tape, visit, arg, used_bytes);
}
