/*
 * Encodes and decodes the metadata that HTTP stores with a value, such as its time and headers.
 *
 * The format identifies itself, so other protocols can store different metadata, and each protocol
 * skips data that it does not know:
 *
 *     0       1         2
 *     0xB7    version   entries …
 *
 *     entry:  kind (1)   length (2, little-endian)   bytes
 *
 * The version is 1, and the kinds are enum gb_http_meta_kind. A header without a kind of its own is
 * a GB_HTTP_META_NAMED entry: the name's length (1), the name and the value. Unknown kinds are
 * skipped. Metadata in any other format is treated as absent. docs/internals/server-format.md
 * describes the entries.
 *
 * Threads: any; the functions are pure and allocate nothing.
 */
#ifndef GB_PROTO_HTTP_META_H
#define GB_PROTO_HTTP_META_H

#include "proto/http/http_text.h"

enum { GB_HTTP_META_MAGIC = 0xB7, GB_HTTP_META_VERSION = 1 };

enum gb_http_meta_kind {
    GB_HTTP_META_MODIFIED = 1, /* milliseconds since 1970, 8 bytes, little-endian */
    GB_HTTP_META_CONTENT_TYPE = 2,
    GB_HTTP_META_CONTENT_ENCODING = 3,
    GB_HTTP_META_CONTENT_LANGUAGE = 4,
    GB_HTTP_META_CONTENT_DISPOSITION = 5,
    GB_HTTP_META_CACHE_CONTROL = 6,
    GB_HTTP_META_VARY = 7,
    /* For a response from an origin (origin_kept.h). These entries have no header name. */
    GB_HTTP_META_ETAG = 8,
    GB_HTTP_META_ORIGIN = 9,
    GB_HTTP_META_VARIANT = 10,
    /* For an object written through gRPC (kv_meta.h). HTTP skips them. */
    GB_HTTP_META_TTL = 11,
    GB_HTTP_META_USER_NUMBER = 12,
    GB_HTTP_META_USER_TEXT = 13,
    /* More entries for a response from an origin. */
    GB_HTTP_META_RESPONSE = 14,
    GB_HTTP_META_LINES = 15,
    GB_HTTP_META_VARIANTS = 16,
    GB_HTTP_META_SOURCE = 17,
    GB_HTTP_META_PAGES = 18,
    GB_HTTP_META_PAGES_CHECKED = 19,
    GB_HTTP_META_GRANT = 20,
    GB_HTTP_META_REQUESTER = 21,
    GB_HTTP_META_NAMED = 64,
};

/* The names of further headers to store and return. Each passes gb_http_meta_may_store. */
struct gb_http_meta_names {
    const char *const *items;
    size_t count;
};

/* Returns whether `name` is a valid name of a header that holds no credentials, does not frame the
 * message, and is not set by the server. */
bool gb_http_meta_may_store(struct gb_http_text name);

/* ---- writing --------------------------------------------------------------------------------- */

/* Writes metadata into the caller's buffer of `size` bytes. Check `full` after the last entry. */
struct gb_http_meta_writer {
    unsigned char *out;
    size_t size;
    size_t len;
    bool full; /* an entry did not fit, so the output is unusable */
};

/* Initializes the writer, and writes the magic byte and the version. */
void gb_http_meta_begin(struct gb_http_meta_writer *writer, unsigned char *out, size_t size);
/* Appends a GB_HTTP_META_MODIFIED entry. */
void gb_http_meta_modified(struct gb_http_meta_writer *writer, int64_t modified_ms);

/* Like gb_http_meta_begin, but starts with a copy of the metadata `from`. */
void gb_http_meta_begin_copy(struct gb_http_meta_writer *writer, void *out, size_t size,
                             struct gb_http_text from);

/* Appends an entry with the given bytes, without validating them. */
void gb_http_meta_entry(struct gb_http_meta_writer *writer, enum gb_http_meta_kind kind,
                        struct gb_http_text value);

/* Appends `more` to the last entry, which begins at offset `at`. */
void gb_http_meta_extend(struct gb_http_meta_writer *writer, size_t at, struct gb_http_text more);

/* Appends a header field if it is one that is stored: Content-Type, Content-Encoding,
 * Content-Language, Content-Disposition, Cache-Control, Content-Security-Policy, or a name that
 * begins with "x-meta-". Returns whether the field is one of those, even if it did not fit. */
bool gb_http_meta_field(struct gb_http_meta_writer *writer, struct gb_http_text name,
                        struct gb_http_text value);
/* The same, but also stores the headers in `more`. */
bool gb_http_meta_field_with(struct gb_http_meta_writer *writer, struct gb_http_text name,
                             struct gb_http_text value, struct gb_http_meta_names more);

/* ---- reading --------------------------------------------------------------------------------- */

struct gb_http_meta_entry {
    struct gb_http_text name; /* the header's name in a response; empty if not a header */
    struct gb_http_text value;
    enum gb_http_meta_kind kind;
};

/* Returns the entries of the metadata, after its two-byte header, or an absent text if the metadata
 * is not in this format. */
struct gb_http_text gb_http_meta_entries(const void *meta, size_t len);

/* Removes the next valid entry from *rest, skipping unknown and invalid ones. Returns false at the
 * end. Initialize *rest with gb_http_meta_entries. */
bool gb_http_meta_next(struct gb_http_text *rest, struct gb_http_meta_entry *entry);
/* The same, but also returns the headers in `more`. */
bool gb_http_meta_next_with(struct gb_http_text *rest, struct gb_http_meta_entry *entry,
                            struct gb_http_meta_names more);

/* Returns the modification time in the metadata, or -1 if it has none. */
int64_t gb_http_meta_modified_ms(const void *meta, size_t len);

#endif
