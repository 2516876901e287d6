/*
 * Evaluates the Range and If-Range fields of a request (RFC 9110, 14 and 13.1.5).
 *
 * A Range field is ignored, and the whole object sent, if its unit is not bytes, if it is
 * malformed, or if it has more than GB_HTTP_RANGES_MAX ranges. Unsatisfiable ranges are dropped.
 * Ranges are merged if they overlap, or if their gap is smaller than the header of another part. A
 * response therefore never contains a byte of the object twice.
 *
 * Threads: any; the functions are pure.
 */
#ifndef GB_PROTO_HTTP_RANGE_H
#define GB_PROTO_HTTP_RANGE_H

#include "proto/http/http_text.h"

/* The most ranges in one request, and the largest gap in bytes across which ranges are merged. */
enum { GB_HTTP_RANGES_MAX = 128, GB_HTTP_RANGE_GAP = 80 };

struct gb_http_range {
    uint64_t first;
    uint64_t len; /* never 0 in a result of gb_http_range_resolve */
};

/* The ranges to send, in the order of the request. A merged range takes the position of its
 * earliest member. */
struct gb_http_ranges {
    size_t count;
    struct gb_http_range at[GB_HTTP_RANGES_MAX];
};

/* The kind of response ("answer") that a Range field calls for. */
enum gb_http_range_answer {
    GB_HTTP_RANGE_WHOLE = 0, /* 200: ignore the field */
    GB_HTTP_RANGE_PART = 1,  /* 206: send the ranges in out->at */
    GB_HTTP_RANGE_NONE = 2,  /* 416: no range is within the object */
};

/* Resolves the value of Range, which may be absent, against an object of `size` bytes. */
enum gb_http_range_answer gb_http_range_resolve(struct gb_http_text field, uint64_t size,
                                                struct gb_http_ranges *out);

/* Returns whether If-Range is absent or matches an object with this quoted entity tag and
 * modification time. If not, Range must be ignored. A date matches only if it equals the
 * modification time and is at least one second old, because only then is it a strong validator.
 * A negative `modified_ms` means that the time is unknown, and matches no date. */
bool gb_http_range_if(struct gb_http_text field, struct gb_http_text etag, int64_t modified_ms,
                      int64_t now_s);

#endif
