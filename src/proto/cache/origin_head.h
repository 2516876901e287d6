/*
 * Parses the header section of an origin's response, and decides whether the response may be stored
 * or shared. In this module a *head* is that header section, not an object's first bytes.
 *
 * A head is a block of field lines, each ended by a line feed. The lines are as the origin sent
 * them, except that gb_origin_head_add replaces forbidden bytes. gb_origin_head_read extracts,
 * once, the properties that a cache needs. origin_kept.h defines the stored form.
 *
 * Units: names that end in _s are seconds; times count from 1970-01-01 UTC.
 *
 * Threads: pure functions, any thread. Nothing is allocated; returned texts point into the block.
 */
#ifndef GB_PROTO_ORIGIN_HEAD_H
#define GB_PROTO_ORIGIN_HEAD_H

#include "proto/cache/cache_control.h"

enum {
    /* Longer entity tags are ignored. */
    GB_ORIGIN_HEAD_ETAG_MAX = 200,
    /* Maximum size of a response's field lines. */
    GB_ORIGIN_HEAD_MAX = 32768,
    /* How long a stale response is kept if it can be revalidated: one week. */
    GB_ORIGIN_HEAD_KEEP_S = 604800,
};

#define GB_ORIGIN_HEAD_LENGTH_UNKNOWN UINT64_MAX

struct gb_origin_head {
    struct gb_http_text lines; /* the block that was passed to gb_origin_head_read */
    struct gb_cache_response cache;
    uint64_t length; /* of the body, or GB_ORIGIN_HEAD_LENGTH_UNKNOWN */
    /* Absent if the ETag is missing, invalid or too long. */
    struct gb_http_text etag;
    bool varies; /* Vary names a field */
    bool sets_cookie;
    bool partial; /* a 200 with only part of the object: see gb_origin_head_has_range */
    bool gateway; /* see gb_origin_head_for_gateway */
    bool bad;     /* Content-Length is invalid, or appears with two values */
};

/* Copies a line of `len` bytes, including its line ending, to `out` at the end of a block. Control
 * characters become spaces (RFC 9110, 5.5); otherwise the stored metadata would not reproduce the
 * parsed line. Spaces before the colon are moved after it (RFC 9112, 5.1). */
void gb_origin_head_add(char *out, const char *line, size_t len);

/* Consumes the next field from `lines`. Lines without a colon, and folded lines, are skipped.
 * Returns false at the end of the block. */
bool gb_origin_head_next(struct gb_http_text *lines, struct gb_http_text *name,
                         struct gb_http_text *value);

/* Returns the value of the first line called `name`, or an absent text. */
struct gb_http_text gb_origin_head_find(struct gb_http_text lines, struct gb_http_text name);

/* Writes the values of all lines called `name` as one comma-separated list. Returns its length, or
 * -ENAMETOOLONG. */
int64_t gb_origin_head_join(struct gb_http_text lines, struct gb_http_text name, char *out,
                            size_t size);

/* Parses the field lines of a response into `head`. The request was sent at `requested_s`, and the
 * response arrived at `received_s`. */
void gb_origin_head_read(struct gb_origin_head *head, int status, struct gb_http_text lines,
                         int64_t requested_s, int64_t received_s);

/* Adjusts `head` for a gateway, a cache that acts on behalf of its origin. A valid
 * CDN-Cache-Control replaces Cache-Control and Expires, and the response is kept a little longer in
 * case the origin becomes unreachable. */
void gb_origin_head_for_gateway(struct gb_origin_head *head);

/* Returns the complete object's size from the Content-Range of a 206, or
 * GB_ORIGIN_HEAD_LENGTH_UNKNOWN. */
uint64_t gb_origin_head_whole_length(const struct gb_origin_head *head);

/* Reads the bytes that a Content-Range names; *end is exclusive. Returns false if there is no such
 * header, or if it is not a valid range within a known size. */
bool gb_origin_head_read_range(const struct gb_origin_head *head, uint64_t *first, uint64_t *end);

/* Returns whether the lines have a Content-Range that describes the body as part of an object. */
bool gb_origin_head_has_range(struct gb_http_text lines);

/* Returns whether the Content-Range covers the whole object, from the first byte to the last. */
bool gb_origin_head_spans_whole(const struct gb_origin_head *head);

/* Returns whether a field is a checksum of the message's body, and is therefore wrong for a part of
 * that body. */
bool gb_origin_head_is_checksum(struct gb_http_text name);

/* Returns whether the response to a request with these directives may be stored. Applies the rules
 * of RFC 9111, and also requires a complete response that sets no cookie. Assumes that no field of
 * the request identified the client, unless `cache.authorized` is set. */
bool gb_origin_head_may_keep(const struct gb_origin_head *head,
                             const struct gb_cache_control *request);

/* Returns whether the response may also be sent to other clients that made the same request at the
 * same time. This holds for responses that may be stored, and for errors with no sign of being
 * specific to one client. A gateway shares no other errors: it forwards cookies, so any error may
 * be specific to one client. */
bool gb_origin_head_may_share(const struct gb_origin_head *head,
                              const struct gb_cache_control *request);

/* Returns whether a field of a message is forwarded. Content-Length is not, nor are the fields that
 * concern one connection or proxy (RFC 9110, 7.6.1), which include those named by a Connection
 * field in `lines`. */
bool gb_origin_head_passes(struct gb_http_text lines, struct gb_http_text name);

/* ---- storing responses ---------------------------------------------------------------------- */

/* Returns the response's creation time ("birth"): the time of its arrival minus its age then. */
int64_t gb_origin_head_birth_s(const struct gb_origin_head *head);

/* Returns how long to keep the response, counted from its creation: its freshness lifetime, plus
 * the time for which it may be served stale or, if it has a validator, revalidated. */
int64_t gb_origin_head_kept_s(const struct gb_origin_head *head);

/* Writes the lines of a stored response as updated by the lines of a 304 (RFC 9111, 3.2), as
 * input for gb_origin_head_read. The 304's Set-Cookie is left out. Returns the length, or
 * -ENAMETOOLONG. */
int64_t gb_origin_head_update(struct gb_http_text stored, struct gb_http_text update, char *out,
                              size_t size);

/* ---- request fields ------------------------------------------------------------------------- */

/* Returns whether a request field is one by which an origin may choose a variant. A cache that is
 * not a proxy still sends ("asks with") these fields to its origin. */
bool gb_origin_head_asks(struct gb_http_text name);

/* Returns a hash, never 0, of the request's field lines that could identify a user. A credential
 * can have any name, so these are all but a few that browsers and tools send for everyone. */
uint64_t gb_origin_head_requester(struct gb_http_text lines);

/* Returns whether a Vary field in a response's `lines` lists `name`. */
bool gb_origin_head_varies_by(struct gb_http_text lines, struct gb_http_text name);

/* Returns whether a Via field lists the server `name`. */
bool gb_origin_head_names(struct gb_http_text via, struct gb_http_text name);

/* Writes the variant key for a request with the field lines `lines`: see gb_cache_control_vary_key.
 * Returns its length, or a negative errno if no variant can be identified. */
int64_t gb_origin_head_variant(struct gb_http_text vary, struct gb_http_text lines, char *out,
                               size_t size);

#endif
