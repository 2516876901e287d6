/*
 * Encoders, decoders and layout arithmetic for the on-disk format. docs/internals/format.md is
 * normative, and this module is the only code that reads and writes the format. It does no I/O and
 * allocates nothing, and every decoder is safe on arbitrary input.
 *
 * All integers are little-endian. A segment is
 *
 *     0        4096                                        size - 8192   size - 4096      size
 *     +--------+-------------------------------------------+-------------+----------------+
 *     | header | records, 8-aligned, flushed by 4096       | header copy | footer (sealed) |
 *     +--------+-------------------------------------------+-------------+----------------+
 *
 * and a record, at `offset` in its segment, is
 *
 *     offset           +80         payload_offset                 table_offset            end
 *     +----------------+-----+-----+------------------------------+-----+-----------------+
 *     | record header  | key | pad | payload                      | pad | checksum table  |
 *     +----------------+-----+-----+------------------------------+-----+-----------------+
 *
 * A payload of more than GB_PACKED_MAX bytes starts on a 4096-byte boundary, so that direct reads
 * land at their final offsets. The table has one checksum per unit of GB_UNIT bytes. It follows the
 * payload, 8-aligned, so that one read usually fetches a tail and its checksums. Checksums are
 * XXH3, seeded with the segment's salt and the unit's offset, so stale, forged or misplaced bytes
 * never match.
 */
#ifndef GB_ENGINE_FORMAT_H
#define GB_ENGINE_FORMAT_H

#include <stddef.h>
#include <stdint.h>

#include "engine/format/format_checkpoint.h"

#define GB_FORMAT_VERSION  2u
#define GB_BLOCK           4096u  /* size of headers and footers; writes are padded to it */
#define GB_UNIT            16384u /* payload bytes per checksum */
#define GB_PACKED_MAX      16384u /* largest payload that is not aligned to GB_BLOCK */
#define GB_SUM_SIZE        8u
#define GB_RECORD_HEADER   80u
#define GB_SEGMENT_HEADER  GB_BLOCK
#define GB_SEGMENT_FOOTER  GB_BLOCK
#define GB_SEGMENT_TRAILER (GB_SEGMENT_HEADER + GB_SEGMENT_FOOTER) /* bytes after the records */
#define GB_PIECES_MAX      960u /* most SUMMARY records that a footer can list */
#define GB_MARKS_BITS      7u

/* ---- places -------------------------------------------------------------------------------- */

/* A *place* is an address in the store: a segment's slot (24 bits) and a byte offset in that
 * segment (40 bits). 0 means "none", because it is the address of the header of slot 0. */
#define GB_PLACE_OFFSET_BITS 40
#define GB_PLACE_OFFSET_MASK ((UINT64_C(1) << GB_PLACE_OFFSET_BITS) - 1)
#define GB_SLOTS_MAX         (1u << 24)

static inline uint64_t gb_place(uint32_t slot, uint64_t offset)
{
    return (uint64_t)slot << GB_PLACE_OFFSET_BITS | offset;
}

static inline uint32_t gb_place_slot(uint64_t place)
{
    return (uint32_t)(place >> GB_PLACE_OFFSET_BITS);
}

static inline uint64_t gb_place_offset(uint64_t place)
{
    return place & GB_PLACE_OFFSET_MASK;
}

/* ---- superblock: the file GOBLIN of each drive, two blocks written alternately -------------- */

#define GB_IDENTITY_MAGIC "GOBLINID"
#define GB_DRIVES_MAX     255u

/* The superblock of a drive, which the code calls its *identity*. */
struct gb_identity {
    uint32_t version;
    [[gnu::nonstring]] unsigned char store_id[16];
    uint32_t drive; /* index of this directory among the drives */
    uint32_t drive_count;
    uint32_t first_slot; /* slots of this drive: [first_slot, first_slot + slot_count) */
    uint32_t slot_count;
    uint32_t lanes;
    uint32_t mode; /* enum goblin_mode */
    uint64_t segment_bytes;
    uint64_t size_bytes; /* of the whole store */
    uint64_t epoch;      /* rises at every writable open; all drives must agree */
    int64_t created_ms;
    uint32_t strayed; /* bit L: lane L may have segments outside its home drive */
    /* The replay start. Segments of a lower generation are valid only through a checkpoint of at
     * least this sequence. 0: all segments are valid. */
    uint64_t floor;
    unsigned char absent[GB_DRIVES_MAX / 8 + 1]; /* bit D: drive D was missing as the epoch began */
};

static inline bool gb_identity_absent(const struct gb_identity *identity, unsigned drive)
{
    return (identity->absent[drive / 8] >> drive % 8 & 1) != 0;
}

/* Encode and decode a superblock. Here and below, `block` is GB_BLOCK bytes, and the decoder of a
 * block returns 0, GOBLIN_ENOTSTORE (wrong magic), GOBLIN_EFORMAT (another version) or
 * GOBLIN_ECORRUPT (wrong checksum, or values that no encoder writes). */
void gb_identity_encode(const struct gb_identity *identity, unsigned char *block);
int gb_identity_decode(struct gb_identity *identity, const unsigned char *block);

/* ---- segment header and footer ------------------------------------------------------------- */

struct gb_segment_header {
    [[gnu::nonstring]] unsigned char store_id[16];
    uint32_t slot;
    uint32_t lane;
    uint64_t generation; /* sequence number drawn when it was opened: unique, rising */
    uint64_t salt;       /* random; seeds the checksums of its records and footer */
    uint64_t segment_bytes;
};

void gb_segment_header_encode(const struct gb_segment_header *header, unsigned char *block);
int gb_segment_header_decode(struct gb_segment_header *header, const unsigned char *block);

struct gb_segment_footer {
    uint64_t generation;
    uint64_t used_bytes;   /* end of the last record */
    uint64_t min_sequence; /* of its records; both 0 when it has none */
    uint64_t max_sequence;
    uint32_t record_count; /* entries in all SUMMARY records */
    /* The summary lists the segment's records. It is stored in *pieces*, one SUMMARY record
     * each. */
    uint32_t piece_count;
    uint32_t pieces[GB_PIECES_MAX]; /* offset >> 3 of each SUMMARY record, ascending */
};

/* Encode and decode a footer. `salt`, from the segment's header, seeds the checksum. */
void gb_segment_footer_encode(const struct gb_segment_footer *footer, uint64_t salt,
                              unsigned char *block);
int gb_segment_footer_decode(struct gb_segment_footer *footer, uint64_t salt,
                             const unsigned char *block);

/* ---- records ------------------------------------------------------------------------------- */

enum gb_record_type {
    GB_RECORD_PUT = 1,    /* an object; its payload is inline or a list of extents */
    GB_RECORD_DELETE = 2, /* a tombstone; no payload */
    /* A metadata update: new version, expiry, flags and marks for the PUT whose sequence is `link`.
     * No payload. */
    GB_RECORD_META = 3,
    GB_RECORD_VOID = 4, /* cancels the batch `link`; no key, no payload */
    /* Takes the place of a batch member whose key has a newer record, so that the batch stays
     * complete. No key, no payload. */
    GB_RECORD_STANDIN = 5,
    GB_RECORD_CLEAR = 6,   /* invalidates all lower sequences; no key, no payload */
    GB_RECORD_EXTENT = 7,  /* space for part of a streamed payload; valid only through a PUT */
    GB_RECORD_SUMMARY = 8, /* lists the preceding records as entries; no key */
};

struct gb_record {
    enum gb_record_type type;
    uint16_t key_len;      /* 1..4096; 0 for VOID, STANDIN, CLEAR and SUMMARY */
    uint16_t meta_len;     /* length of the user metadata at the start of the payload */
    uint8_t marks;         /* PUT, META: GB_MARKS_BITS bits that belong to the application */
    uint32_t flags;        /* belong to the application; CLEAR: GB_CLEAR_ALL_LANES or 0 */
    uint32_t extent_count; /* PUT: number of extents listed in the inline payload; 0: none */
    uint64_t sequence;
    uint64_t version;
    uint64_t size; /* bytes of the object (PUT), reserved space (EXTENT) or entries (SUMMARY) */
    int64_t expires_ms;
    uint64_t link; /* batch member, VOID: the batch; META: the PUT's sequence; EXTENT: the stream */
    uint32_t members; /* PUT, DELETE, STANDIN: number of records in its batch; 0: not in a batch */
    uint32_t member;  /* index of this record in the batch */
};

#define GB_MEMBERS_MAX     65536u
/* The flag of a CLEAR that holds for every lane. Those of releases up to 0.5 lack it. */
#define GB_CLEAR_ALL_LANES 1u

/* Returns whether the record belongs to a batch, and so is valid only if the batch is complete. */
static inline bool gb_record_is_member(const struct gb_record *record)
{
    return record->members != 0;
}

/* The positions of a record's parts, as offsets in its segment. */
struct gb_layout {
    uint64_t payload_offset;
    uint64_t payload_len; /* payload bytes stored in this record */
    uint64_t table_offset;
    uint64_t end; /* of the record, 8-aligned */
};

/* Returns the lane that holds all records of a key. This mapping is part of the format. */
unsigned gb_record_lane(const void *key, size_t key_len, unsigned lanes);

/* Returns whether a record may begin at `bytes`. Only its checksum can confirm that. */
bool gb_record_has_magic(const unsigned char *bytes);

/* Returns the key length in a header, unverified: trust it only after gb_record_decode. */
uint16_t gb_record_peek_key_len(const unsigned char *header);

/* Extracts type, key length, sequence and version from a header that fails verification, for use in
 * a report. Returns false if the header has no magic. */
bool gb_record_decode_unverified(struct gb_record *record, const unsigned char *header);

/* Returns the payload bytes stored in the record itself; for a streamed PUT, the extent list. */
uint64_t gb_record_inline_len(const struct gb_record *record);

/* Computes the layout of a record that starts at `offset`. */
void gb_record_layout(const struct gb_record *record, uint64_t offset, struct gb_layout *layout);

/* Returns the number of units in a payload, which is also the number of its checksums. */
static inline uint64_t gb_units(uint64_t payload_len)
{
    return (payload_len + GB_UNIT - 1) / GB_UNIT;
}

/* Returns the offset of the checksum table that follows a record's or an extent's payload. */
static inline uint64_t gb_table_offset(uint64_t payload_offset, uint64_t payload_len)
{
    return (payload_offset + payload_len + 7) & ~UINT64_C(7);
}

/* Writes header and key (80 + key_len bytes) to `out`, for a record at `offset` in its segment. */
void gb_record_encode(const struct gb_record *record, const void *key, uint64_t salt,
                      uint64_t offset, unsigned char *out);

/* Decodes and verifies a header and its key, given `len` bytes at `in`. The key is at in +
 * GB_RECORD_HEADER. Returns 0; GOBLIN_ECORRUPT if this is not a record of this generation at this
 * offset; or -ENODATA if the bytes start like a record but end before the key does. */
int gb_record_decode(struct gb_record *record, uint64_t salt, uint64_t offset,
                     const unsigned char *in, size_t len);

/* ---- checksums ------------------------------------------------------------------------------ */

/* Returns the checksum of a unit that starts at `offset` in its segment. */
uint64_t gb_unit_sum(const void *unit, size_t len, uint64_t salt, uint64_t offset);

/* Like gb_unit_sum, for a unit in two buffers, such as a head in RAM and a tail from disk. */
uint64_t gb_unit_sum2(const void *first, size_t first_len, const void *rest, size_t rest_len,
                      uint64_t salt, uint64_t offset);

/* Fills the checksum table of a payload that starts at `payload_offset`: 8 bytes per unit. */
void gb_table_encode(const void *payload, size_t len, uint64_t salt, uint64_t payload_offset,
                     unsigned char *table);

/* ---- extents: the inline payload of a PUT with extent_count > 0 ---------------------------- */

#define GB_EXTENT_SIZE 24u

struct gb_extent {
    uint64_t place;      /* of the extent's first byte */
    uint64_t len;        /* the checksum table follows these bytes, as in a record */
    uint64_t generation; /* of its segment when it was written */
};

void gb_extent_encode(const struct gb_extent *extent, unsigned char *out);
int gb_extent_decode(struct gb_extent *extent, const unsigned char *in);

/* ---- entries: how summaries and checkpoints list records ----------------------------------- */

/* A record without its payload. In a summary, `place` is the offset of the record, with slot 0. In
 * a checkpoint it is the place of the payload, and the last two fields come from the item. */
struct gb_entry {
    struct gb_record record;
    const unsigned char *key;
    uint64_t place;
    uint32_t resident; /* bytes of the payload that were in RAM */
    uint8_t heat;      /* the access count */
};

#define GB_ENTRY_MAX (4096u + 128u) /* upper bound on an encoded entry */

/* Encodes an entry with variable-length integers. Returns its length, at most GB_ENTRY_MAX. */
size_t gb_entry_encode(const struct gb_entry *entry, unsigned char *out);
/* Decodes an entry. Returns its length or GOBLIN_ECORRUPT. entry->key points into `in`. */
int gb_entry_decode(struct gb_entry *entry, const unsigned char *in, size_t len);

#endif
