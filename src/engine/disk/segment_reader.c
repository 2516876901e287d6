/*
 * The segment reader (see segment_reader.h).
 *
 * Problem: recovery and garbage collection need the records of a segment. After a crash, a segment
 * without a footer may contain torn records, gaps between write blocks, and bytes of earlier
 * generations.
 *
 * Method: the footer of a sealed segment points to SUMMARY records (*pieces*) that list all its
 * records. Without a usable footer, the reader scans: it verifies a record, and continues at its
 * end. After invalid bytes it searches for the next record magic, because later blocks may have
 * reached the device although an earlier one did not. See docs/internals/format.md.
 *
 * Invariants: a scan visits only records whose header and inline payload verify under the segment's
 * salt. A read error is returned and never treated as damage, unless it is a confirmed bad block.
 */
#include "engine/disk/segment_reader.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/error.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/disk/drive_read.h"
#include "engine/format/damaged_units.h"
#include "engine/io/iomem.h"
#include "engine/util/error_kinds.h"

#define WINDOW             (1 * GB_MIB)
#define WINDOW_NARROW      (128 * GB_KIB)
/* Summaries are far apart. With the slack, this holds one. */
#define WINDOW_SUMMARY     (4 * GB_KIB)
/* Extra space, so that the largest request fits in the window at any alignment. */
#define WINDOW_SLACK       (64 * GB_KIB + 2 * (uint64_t)GB_BLOCK)
#define CHECKSUMS_AT_ONCE  256u /* units verified together: 4 MiB of payload */
/* The summaries of tiny records fill much of a segment. Beyond this size, they are read twice. */
#define KEPT_SUMMARY_BYTES (2 * GB_MIB)

static const struct gb_stretch whole_segment = {.to = UINT64_MAX};

static void init(struct gb_segment_reader *reader, const struct gb_segments *segments,
                 const struct gb_segment *segment)
{
    *reader = (struct gb_segment_reader){
        .segment = segment,
        .drive = &segments->drives[segment->drive],
        .segment_bytes = segments->segment_bytes,
        .counters = segments->counters,
    };
}

static int alloc_window(struct gb_segment_reader *reader, uint64_t bytes)
{
    const struct gb_iomem_buffer window = gb_iomem_alloc(bytes + WINDOW_SLACK);
    reader->allocation = window.allocation;
    reader->window = window.data;
    reader->window_bytes = bytes;
    return window.data != NULL ? 0 : -ENOMEM;
}

int gb_segment_reader_open(struct gb_segment_reader *reader, const struct gb_segments *segments,
                           const struct gb_segment *segment)
{
    init(reader, segments, segment);
    return alloc_window(reader, WINDOW);
}

int gb_segment_reader_open_narrow(struct gb_segment_reader *reader,
                                  const struct gb_segments *segments,
                                  const struct gb_segment *segment)
{
    init(reader, segments, segment);
    return alloc_window(reader, WINDOW_NARROW);
}

void gb_segment_reader_close(struct gb_segment_reader *reader)
{
    if (reader->ahead != NULL) {
        gb_readahead_end(reader->ahead);
        reader->ahead = NULL;
    }
    free(reader->allocation);
    reader->allocation = reader->window = NULL;
}

/* Returns the offset at which the space for records ends. The second header, which may be
 * unreadable, and the footer follow. */
static uint64_t end_of_records(const struct gb_segment_reader *reader)
{
    return reader->segment_bytes - GB_SEGMENT_TRAILER;
}

void gb_segment_reader_read_ahead(struct gb_segment_reader *reader, struct gb_readahead *ahead)
{
    reader->ahead = ahead;
    gb_readahead_begin(ahead, reader->segment->file, end_of_records(reader));
}

void gb_segment_reader_invalidate(struct gb_segment_reader *reader)
{
    reader->window_len = 0;
}

/* Fills the window one block at a time, after a read has hit a bad block. The caller's `losses`
 * callbacks decide about each bad block: `probe` checks that other reads of the drive work, and
 * `give_up` accepts the loss, after which the block reads as zeros. Returns `len` or an error. */
static int64_t read_around_bad_blocks(struct gb_segment_reader *reader, uint64_t from, uint64_t len)
{
    GB_DEV_ASSERT(from % GB_BLOCK == 0 && len % GB_BLOCK == 0);
    GB_DEV_ASSERT(len <= reader->window_bytes + WINDOW_SLACK);
    memset(reader->window, 0, len);
    int64_t n = 0;
    for (uint64_t at = 0; n >= 0 && at < len; at += GB_BLOCK) {
        n = reader->losses->probe(reader->losses_arg, reader->segment);
        if (n < 0) {
            break;
        }
        n = gb_drive_read(reader->drive, reader->segment->file, reader->window + at, GB_BLOCK,
                          from + at, &reader->bad_block);
        /* The second probe shows that no outage has begun since the first. */
        if (n < 0 && reader->bad_block &&
            reader->losses->probe(reader->losses_arg, reader->segment) == 0) {
            memset(reader->window + at, 0, GB_BLOCK);
            n = reader->losses->give_up(reader->losses_arg, reader->segment, (int)n);
        }
    }
    return n < 0 ? n : (int64_t)len;
}

int gb_segment_reader_at(struct gb_segment_reader *reader, uint64_t offset, uint32_t len,
                         const unsigned char **bytes)
{
    GB_ASSERT(len <= 64 * GB_KIB);
    if (offset + len > reader->segment_bytes) {
        return -ENODATA;
    }
    if (offset < reader->window_offset ||
        offset + len > reader->window_offset + reader->window_len) {
        reader->window_len = 0;
        if (reader->ahead != NULL &&
            gb_readahead_copy(reader->ahead, offset, len, reader->window)) {
            gb_segment_overlay_apply(reader->segment->overlay, offset, reader->window, len);
            *bytes = reader->window;
            return 0;
        }
        /* Refill the window. Stop before the second header, unless the request extends into it. */
        struct gb_file *file = reader->segment->file;
        uint64_t from = gb_align_down(offset, GB_BLOCK);
        uint64_t end = end_of_records(reader);
        end = offset + len <= end ? end : reader->segment_bytes;
        uint64_t want = gb_min(reader->window_bytes + WINDOW_SLACK, end - from);
        int64_t n = file->io->ops->file_read(file, reader->window, want, from);
        if (n < 0) {
            /* Retry with only the requested blocks, because the error may be in a neighbouring
             * one. */
            want = gb_align_up(offset + len, GB_BLOCK) - from;
            n = gb_drive_read(reader->drive, file, reader->window, want, from, &reader->bad_block);
        }
        if (n < 0 && reader->bad_block && reader->losses != NULL) {
            n = read_around_bad_blocks(reader, from, want);
        }
        if (n < 0) {
            return (int)n;
        }
        /* If a crash has left the file short, the missing bytes read as zeros. */
        memset(reader->window + n, 0, want - (uint64_t)n);
        gb_segment_overlay_apply(reader->segment->overlay, from, reader->window, want);
        reader->window_offset = from;
        reader->window_len = want;
        if (reader->counters != NULL) {
            gb_counters_add_shared(reader->counters, GB_COUNT_device_reads, 1);
            gb_counters_add_shared(reader->counters, GB_COUNT_device_read_bytes, (uint64_t)n);
        }
    }
    GB_DEV_ASSERT(offset + len <= reader->window_offset + reader->window_len);
    *bytes = reader->window + (offset - reader->window_offset);
    return 0;
}

/* Compares `count` computed checksums with the stored ones, starting at unit `first` of the
 * payload. A *marked* checksum is the complement of the right one, which garbage collection stores
 * when it moves a damaged unit; it shows that the unit was written completely. Returns 0,
 * GOBLIN_ECORRUPT or a read error. */
static int compare_checksums(struct gb_segment_reader *reader, const struct gb_part *part,
                             uint64_t first, const uint64_t *checksums, uint32_t count)
{
    GB_DEV_ASSERT(count > 0 && count <= CHECKSUMS_AT_ONCE);
    const unsigned char *bytes = NULL;
    uint64_t table = gb_table_offset(part->offset, part->len);
    int rc = gb_segment_reader_at(reader, table + first * GB_SUM_SIZE, count * GB_SUM_SIZE, &bytes);
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        uint64_t stored = gb_load_le64(bytes + (size_t)i * GB_SUM_SIZE);
        bool passes = stored == checksums[i] ||
                      (part->accept_marked && stored == gb_marked_checksum(checksums[i]));
        rc = passes ? 0 : GOBLIN_ECORRUPT;
    }
    return rc;
}

int gb_segment_reader_part(struct gb_segment_reader *reader, const struct gb_part *part,
                           unsigned char *out)
{
    /* The stored checksums follow the payload. Compare many at once, after reading their units, so
     * that the window mostly moves forward. */
    uint64_t checksums[CHECKSUMS_AT_ONCE];
    uint32_t count = 0;
    int rc = 0;
    GB_ASSERT(part->from % GB_UNIT == 0 && part->to <= part->len);
    for (uint64_t at = part->from; rc == 0 && at < part->to; at += GB_UNIT) {
        uint32_t n = (uint32_t)gb_min(GB_UNIT, part->to - at);
        const unsigned char *bytes = NULL;
        rc = gb_segment_reader_at(reader, part->offset + at, n, &bytes);
        if (rc < 0) {
            break;
        }
        checksums[count++] = gb_unit_sum(bytes, n, reader->segment->salt, part->offset + at);
        if (out != NULL) {
            memcpy(out + (at - part->from), bytes, n);
        }
        if (count == CHECKSUMS_AT_ONCE || at + n == part->to) {
            rc = compare_checksums(reader, part, at / GB_UNIT + 1 - count, checksums, count);
            count = 0;
        }
    }
    return rc;
}

int gb_segment_reader_payload(struct gb_segment_reader *reader, uint64_t offset, uint64_t len,
                              unsigned char *out)
{
    const struct gb_part whole = {.offset = offset, .len = len, .to = len};
    return gb_segment_reader_part(reader, &whole, out);
}

int gb_segment_reader_check_complete(struct gb_segment_reader *reader, uint64_t offset,
                                     uint64_t len)
{
    const struct gb_part whole = {.offset = offset, .len = len, .to = len, .accept_marked = true};
    return gb_segment_reader_part(reader, &whole, NULL);
}

/* ---- listing records from the summaries ----------------------------------------------------- */

/* Decodes up to GB_SEGMENT_READER_PREVIEW summary entries from entries[*at] on into `group`, and
 * advances *at. Returns their number, or an error. */
static int decode_group(struct gb_entry *group, const unsigned char *entries, uint64_t len,
                        uint64_t *at)
{
    unsigned count = 0;
    while (*at < len && count < GB_SEGMENT_READER_PREVIEW) {
        int n = gb_entry_decode(&group[count], entries + *at, len - *at);
        if (n < 0) {
            return n;
        }
        *at += (uint64_t)n;
        count++;
    }
    return (int)count;
}

/* Visits the entries of one SUMMARY record that are in the stretch, except those that the
 * `preview` callback has handled. */
static int visit_piece(const struct gb_segment_reader *reader, const unsigned char *entries,
                       uint64_t len, struct gb_stretch stretch, gb_segment_reader_fn visit,
                       void *arg)
{
    struct gb_entry group[GB_SEGMENT_READER_PREVIEW];
    uint64_t at = 0;
    while (at < len) {
        int count = decode_group(group, entries, len, &at);
        bool has_preview = count > 0 && reader->preview != NULL &&
                           group[count - 1].place >= stretch.from && group[0].place < stretch.to;
        uint32_t done = has_preview ? reader->preview(arg, group, (size_t)count) : 0;
        for (int i = 0; i < count; i++) {
            bool is_outside = group[i].place < stretch.from || group[i].place >= stretch.to;
            int rc = is_outside || (done >> i & 1) != 0 ? 0 : visit(arg, &group[i]);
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

/* Returns 0 if all entries decode and name records within the segment, or else GOBLIN_ECORRUPT. */
static int check_entries(const struct gb_segment_reader *reader, const unsigned char *entries,
                         uint64_t len)
{
    for (uint64_t at = 0; at < len;) {
        struct gb_entry entry;
        int n = gb_entry_decode(&entry, entries + at, len - at);
        if (n < 0 || entry.place >= reader->segment_bytes ||
            gb_record_inline_len(&entry.record) > reader->segment_bytes - entry.place) {
            return GOBLIN_ECORRUPT;
        }
        struct gb_layout layout;
        gb_record_layout(&entry.record, entry.place, &layout);
        if (layout.payload_offset >= reader->segment_bytes) {
            return GOBLIN_ECORRUPT;
        }
        at += (uint64_t)n;
    }
    return 0;
}

/* A SUMMARY record. `entries` is NULL while its payload is not in memory. */
struct piece {
    uint64_t offset;
    unsigned char *entries;
    uint64_t len;
};

/* Reads and verifies the piece's payload. The caller unloads the piece, even after an error. */
static int load_piece(struct gb_segment_reader *reader, struct piece *piece)
{
    uint64_t offset = piece->offset;
    const unsigned char *bytes = NULL;
    int rc = gb_segment_reader_at(reader, offset, GB_RECORD_HEADER, &bytes);
    if (rc < 0) {
        return rc;
    }
    struct gb_record record;
    rc = gb_record_decode(&record, reader->segment->salt, offset, bytes, GB_RECORD_HEADER);
    if (rc < 0 || record.type != GB_RECORD_SUMMARY || record.size > reader->segment_bytes) {
        return GOBLIN_ECORRUPT;
    }
    struct gb_layout layout;
    gb_record_layout(&record, offset, &layout);
    piece->len = layout.payload_len;
    piece->entries = malloc(piece->len);
    if (piece->entries == NULL) {
        return -ENOMEM;
    }
    return gb_segment_reader_payload(reader, layout.payload_offset, piece->len, piece->entries);
}

/* Returns whether `rc` means that a footer or summary is corrupt or in a bad block, so that only a
 * scan can list the records. An outage or a lack of memory must not cause a scan, because a scan
 * discards damaged values that the summary would list. */
static bool is_unusable(const struct gb_segment_reader *reader, int rc)
{
    bool corrupt = rc < 0 && !gb_error_is_errno(rc);
    return corrupt || rc == -ENODATA || (rc < 0 && rc != -ENOMEM && reader->bad_block);
}

/* Reads the footer of the current generation. Returns GOBLIN_ECORRUPT if there is no usable one. */
static int read_footer(struct gb_segment_reader *reader, struct gb_segment_footer *footer)
{
    const unsigned char *bytes = NULL;
    int rc = gb_segment_reader_at(reader, reader->segment_bytes - GB_SEGMENT_FOOTER,
                                  GB_SEGMENT_FOOTER, &bytes);
    if (rc == 0) {
        rc = gb_segment_footer_decode(footer, reader->segment->salt, bytes);
    }
    if (rc == 0 && footer->generation != reader->segment->generation) {
        rc = GOBLIN_ECORRUPT;
    }
    return is_unusable(reader, rc) ? GOBLIN_ECORRUPT : rc;
}

int gb_segment_reader_has_footer(struct gb_segment_reader *reader)
{
    struct gb_segment_footer footer;
    int rc = read_footer(reader, &footer);
    if (rc == GOBLIN_ECORRUPT) {
        return 0;
    }
    return rc < 0 ? rc : 1;
}

static void unload_piece(struct piece *piece)
{
    free(piece->entries);
    piece->entries = NULL;
}

/* Verifies all pieces, and keeps the first KEPT_SUMMARY_BYTES of them in memory. Returns
 * GOBLIN_ECORRUPT if one is unusable. */
static int verify_pieces(struct gb_segment_reader *reader, struct piece *pieces, uint32_t count)
{
    int rc = 0;
    uint64_t bytes = 0;
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        rc = load_piece(reader, &pieces[i]);
        if (rc == 0 && !reader->checked_before) {
            rc = check_entries(reader, pieces[i].entries, pieces[i].len);
        }
        bytes += pieces[i].len;
        if (bytes > KEPT_SUMMARY_BYTES) {
            unload_piece(&pieces[i]);
        }
    }
    return is_unusable(reader, rc) ? GOBLIN_ECORRUPT : rc;
}

/* Loads a piece again that has been verified. It is too late for a scan if it has become unusable,
 * so that counts as a failed read. The next attempt finds the damage in time. */
static int reload_piece(struct gb_segment_reader *reader, struct piece *piece)
{
    int rc = load_piece(reader, piece);
    rc = is_unusable(reader, rc) ? -EIO : rc;
    reader->bad_block = false;
    return rc;
}

/* Visits the records that the footer's summaries list. Verifies all pieces before the first visit,
 * so that the caller can still fall back to a scan if one is unusable (GOBLIN_ECORRUPT). */
static int visit_summaries(struct gb_segment_reader *reader, const struct gb_segment_footer *footer,
                           gb_segment_reader_fn visit, void *arg)
{
    uint32_t count = footer->piece_count;
    struct piece *pieces = calloc(count + 1, sizeof(*pieces));
    if (pieces == NULL) {
        return -ENOMEM;
    }
    for (uint32_t i = 0; i < count; i++) {
        pieces[i].offset = (uint64_t)footer->pieces[i] << 3; /* stored in units of 8 bytes */
    }
    int rc = verify_pieces(reader, pieces, count);
    for (uint32_t i = 0; i < count; i++) {
        rc = rc == 0 && pieces[i].entries == NULL ? reload_piece(reader, &pieces[i]) : rc;
        if (rc == 0) {
            rc = visit_piece(reader, pieces[i].entries, pieces[i].len, whole_segment, visit, arg);
        }
        unload_piece(&pieces[i]);
    }
    free(pieces);
    return rc;
}

/* ---- listing records by scanning ------------------------------------------------------------ */

/* Decodes the record header at `offset` into `entry` and `layout`, and copies the key to `key`.
 * Returns 1 if the header is valid, 0 if it is not, or a read error. Does not verify the
 * payload. */
static int decode_header_at(struct gb_segment_reader *reader, uint64_t offset,
                            struct gb_entry *entry, struct gb_layout *layout, unsigned char *key)
{
    const unsigned char *bytes = NULL;
    uint32_t len = (uint32_t)gb_min(GB_RECORD_HEADER + 4096, end_of_records(reader) - offset);
    int rc = gb_segment_reader_at(reader, offset, len, &bytes);
    if (rc < 0) {
        return rc == -ENODATA ? 0 : rc;
    }
    if (gb_record_decode(&entry->record, reader->segment->salt, offset, bytes, len) < 0) {
        return 0;
    }
    memcpy(key, bytes + GB_RECORD_HEADER, entry->record.key_len);
    entry->key = key;
    entry->place = offset;
    entry->resident = 0;
    entry->heat = 0;
    gb_record_layout(&entry->record, offset, layout);
    return layout->end <= end_of_records(reader) ? 1 : 0;
}

int gb_segment_reader_verify(struct gb_segment_reader *reader, uint64_t *offset)
{
    unsigned char key[4096];
    struct gb_entry entry;
    struct gb_layout layout;
    int rc = decode_header_at(reader, *offset, &entry, &layout, key);
    if (rc != 1) {
        return rc < 0 ? rc : GOBLIN_ECORRUPT;
    }
    if (entry.record.type == GB_RECORD_EXTENT) {
        *offset = layout.payload_offset;
        return 0;
    }
    rc = layout.payload_len > 0
             ? gb_segment_reader_check_complete(reader, layout.payload_offset, layout.payload_len)
             : 0;
    *offset = rc == 0 ? layout.end : *offset;
    return rc;
}

/* Advances *offset to the next multiple of 8 that holds a record magic, or to the end of the
 * segment if there is none before `limit`. Checking only block boundaries, where flushes begin, is
 * not enough: a lost block may have held the start of a record that ends in the next block, and
 * further records follow it there. */
static int find_magic(struct gb_segment_reader *reader, uint64_t *offset, uint64_t limit)
{
    GB_DEV_ASSERT(*offset % 8 == 0);
    for (uint64_t at = *offset + 8;;) {
        uint64_t end = gb_align_down(at, GB_BLOCK) + GB_BLOCK;
        const unsigned char *bytes = NULL;
        int rc = at >= limit || at + GB_RECORD_HEADER > end_of_records(reader)
                     ? -ENODATA
                     : gb_segment_reader_at(reader, at, (uint32_t)(end - at), &bytes);
        if (rc < 0) {
            *offset = reader->segment_bytes;
            return rc == -ENODATA ? 0 : rc;
        }
        /* The unwritten end of a segment is all zeros, and memcmp skips those much faster. */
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

/* Returns whether an interrupted write can explain a record with a valid header and an invalid
 * payload. A killed process loses whole write blocks, the lane's buffers of at least 64 KiB: either
 * the record's end with its checksums, or several units of its middle. The result only classifies a
 * record that is discarded anyway; a unit that cannot be read counts as bad. */
static bool may_be_torn(struct gb_segment_reader *reader, uint64_t offset,
                        const struct gb_layout *layout)
{
    unsigned bad = 0;
    bool is_last_bad = false;
    for (uint64_t at = 0; at < layout->payload_len && bad < 2; at += GB_UNIT) {
        const struct gb_part unit = {layout->payload_offset, layout->payload_len, at,
                                     gb_min(at + GB_UNIT, layout->payload_len), true};
        is_last_bad = gb_segment_reader_part(reader, &unit, NULL) < 0;
        if (is_last_bad) {
            bad++;
        }
    }
    /* Either loss spoils at least two units of a payload that has several, unless the last checksum
     * is alone in its device block (GB_BLOCK). A record within one such block cannot be torn. */
    bool lacks_last_sum = bad == 1 && is_last_bad && layout->end % GB_BLOCK == GB_SUM_SIZE;
    if ((layout->payload_len > GB_UNIT && !lacks_last_sum) ||
        is_in_one_block(offset, layout->end)) {
        return bad > 1;
    }
    /* The loss of the record's last block would explain its one bad unit. If a valid record follows
     * in that block, it was written, so the record is damaged rather than torn. */
    struct gb_entry next;
    struct gb_layout next_layout;
    unsigned char key[4096];
    return !is_in_one_block(layout->end - 1, layout->end + 1) ||
           decode_header_at(reader, layout->end, &next, &next_layout, key) != 1;
}

/* Reports `discard` if the bytes at its place look like a record header of this generation but fail
 * verification. A generation is the sequence number drawn when the segment was opened, so records
 * left by earlier generations have lower sequence numbers, and are ignored. Bytes that cannot be
 * read are not reported. */
static int report_bad_header(struct gb_segment_reader *reader, struct gb_discard discard, void *arg)
{
    uint64_t offset = discard.entry.place;
    const unsigned char *bytes = NULL;
    uint64_t end = end_of_records(reader);
    uint32_t len = (uint32_t)gb_min(GB_RECORD_HEADER + 4096, end - gb_min(end, offset));
    struct gb_record *record = &discard.entry.record;
    if (len < GB_RECORD_HEADER || gb_segment_reader_at(reader, offset, len, &bytes) < 0 ||
        gb_record_decode(record, reader->segment->salt, offset, bytes, len) >= 0 ||
        !gb_record_decode_unverified(record, bytes) ||
        record->sequence <= reader->segment->generation) {
        return 0;
    }
    record->key_len = (uint16_t)gb_min(record->key_len, len - GB_RECORD_HEADER);
    discard.entry.key = bytes + GB_RECORD_HEADER;
    discard.torn = !is_in_one_block(offset, offset + GB_RECORD_HEADER + record->key_len);
    return reader->discarded(arg, &discard);
}

/* Checks for a damaged header where the next record was expected: directly after the previous
 * record, at `offset`, or at the next block boundary, where it would begin after a flush. */
static int report_gap(struct gb_segment_reader *reader, uint64_t offset, uint64_t last_sequence,
                      void *arg)
{
    struct gb_discard discard = {.entry = {.place = offset}, .min_sequence = last_sequence};
    int rc = report_bad_header(reader, discard, arg);
    discard.entry.place = gb_align_up(offset, GB_BLOCK);
    return rc != 0 || discard.entry.place == offset ? rc : report_bad_header(reader, discard, arg);
}

/* Visits every record that verifies, and reports the others to the `discarded` callback. */
static int scan_records(struct gb_segment_reader *reader, struct gb_stretch stretch,
                        gb_segment_reader_fn visit, void *arg, uint64_t *used_bytes)
{
    unsigned char key[4096];
    uint64_t offset = gb_max(stretch.from, GB_SEGMENT_HEADER);
    uint64_t expected = offset; /* where the next record should begin */
    uint64_t last_sequence = reader->segment->generation;
    *used_bytes = GB_SEGMENT_HEADER;
    while (offset < stretch.to && offset + GB_RECORD_HEADER <= end_of_records(reader)) {
        struct gb_entry entry;
        struct gb_layout layout;
        int rc = decode_header_at(reader, offset, &entry, &layout, key);
        if (rc < 0) {
            return rc;
        }
        bool found = rc == 1;
        bool valid = found;
        last_sequence = found ? gb_max(last_sequence, entry.record.sequence) : last_sequence;
        /* Verify the payload. An EXTENT record only reserves space, which need not be filled. */
        if (valid && entry.record.type != GB_RECORD_EXTENT && layout.payload_len > 0) {
            rc =
                gb_segment_reader_check_complete(reader, layout.payload_offset, layout.payload_len);
            if (rc < 0 && rc != GOBLIN_ECORRUPT && rc != -ENODATA) {
                return rc;
            }
            valid = rc == 0;
        }
        /* Report the invalid record, then search for the next one. */
        if (!valid) {
            rc = 0;
            if (reader->discarded != NULL && found) {
                const struct gb_discard discard = {
                    entry, true, may_be_torn(reader, offset, &layout), entry.record.sequence};
                rc = reader->discarded(arg, &discard);
                expected = layout.end;
            } else if (reader->discarded != NULL && offset == expected) {
                rc = report_gap(reader, offset, last_sequence, arg);
            }
            if (rc >= 0) {
                rc = find_magic(reader, &offset, stretch.to);
            }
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

/* Visits the records of a sealed segment. Returns GOBLIN_ECORRUPT if only a scan can list them. */
static int visit_by_footer(struct gb_segment_reader *reader, gb_segment_reader_fn visit, void *arg,
                           uint64_t *used_bytes, bool *sealed)
{
    struct gb_segment_footer footer = {.piece_count = 0};
    int rc = read_footer(reader, &footer);
    if (rc < 0) {
        return rc;
    }
    *used_bytes = footer.used_bytes;
    *sealed = true;
    return visit_summaries(reader, &footer, visit, arg);
}

int gb_segment_reader_records(struct gb_segment_reader *reader, gb_segment_reader_fn visit,
                              void *arg, uint64_t *used_bytes, bool *sealed)
{
    /* A bad block in the footer or a summary loses no record, so it must not be reported as a
     * loss. */
    const struct gb_segment_reader_losses *losses = reader->losses;
    reader->losses = NULL;
    uint64_t window_bytes = reader->window_bytes;
    reader->window_bytes = WINDOW_SUMMARY;
    int rc = visit_by_footer(reader, visit, arg, used_bytes, sealed);
    reader->window_bytes = window_bytes;
    reader->losses = losses;
    if (rc != GOBLIN_ECORRUPT) {
        return rc;
    }
    *sealed = false;
    return scan_records(reader, whole_segment, visit, arg, used_bytes);
}

/* Visits the records of the stretch that the summary at `offset` lists, which are those before it.
 * Returns GOBLIN_ECORRUPT, without a visit, if it is unusable. */
static int visit_piece_at(struct gb_segment_reader *reader, uint64_t offset,
                          struct gb_stretch stretch, gb_segment_reader_fn visit, void *arg)
{
    struct piece piece = {.offset = offset};
    int rc = load_piece(reader, &piece);
    if (rc >= 0) {
        rc = check_entries(reader, piece.entries, piece.len);
    }
    rc = is_unusable(reader, rc) ? GOBLIN_ECORRUPT : rc;
    if (rc >= 0) {
        rc = visit_piece(reader, piece.entries, piece.len, stretch, visit, arg);
    }
    unload_piece(&piece);
    return rc;
}

int gb_segment_reader_stretch(struct gb_segment_reader *reader, struct gb_stretch stretch,
                              gb_segment_reader_fn visit, void *arg)
{
    struct gb_segment_footer stored;
    const struct gb_segment_footer *footer = stretch.footer != NULL ? stretch.footer : &stored;
    uint64_t window_bytes = reader->window_bytes;
    reader->window_bytes = WINDOW_SUMMARY;
    int rc = stretch.footer != NULL ? 0 : read_footer(reader, &stored);
    for (uint32_t i = 0; rc == 0 && i < footer->piece_count && stretch.from < stretch.to; i++) {
        uint64_t offset = (uint64_t)footer->pieces[i] << 3;
        if (offset > stretch.from) {
            rc = visit_piece_at(reader, offset, stretch, visit, arg);
            stretch.from = rc == 0 ? offset : stretch.from;
        }
    }
    reader->window_bytes = window_bytes;
    uint64_t used_bytes = 0;
    return rc == 0 || rc == GOBLIN_ECORRUPT ? scan_records(reader, stretch, visit, arg, &used_bytes)
                                            : rc;
}
