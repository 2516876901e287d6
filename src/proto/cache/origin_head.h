/*
 * The head of an origin's answer.
 *
 * A head is a block of field lines, each ended by a line feed, as an origin sent them but for the
 * bytes that no line may have (gb_origin_head_add). What a cache must know of it is worked out once
 * (gb_origin_head_read); origin_kept.h says what is stored of it.
 *
 * Units: seconds since 1970-01-01 UTC where a name ends in _s.
 * Threads: pure functions, any thread. Nothing is allocated; texts lie in the block.
 */
#ifndef GB_PROTO_ORIGIN_HEAD_H
#define GB_PROTO_ORIGIN_HEAD_H

#include "proto/cache/cache_control.h"

enum {
    /* Longer entity tags are as good as none. */
    GB_ORIGIN_HEAD_ETAG_MAX = 200,
    /* Of an answer's lines. */
    GB_ORIGIN_HEAD_MAX = 32768,
    /* How long a stale object is kept that could be validated. */
    GB_ORIGIN_HEAD_KEEP_S = 604800,
};

#define GB_ORIGIN_HEAD_LENGTH_UNKNOWN UINT64_MAX

struct gb_origin_head {
    struct gb_http_text lines; /* as given */
    struct gb_cache_response cache;
    uint64_t length; /* of the body */
    struct gb_http_text etag;
    bool varies; /* Vary names a field */
    bool sets_cookie;
    bool partial; /* a 200 that is only a part: see gb_origin_head_has_range */
    bool gateway; /* see gb_origin_head_for_gateway */
    bool bad;     /* a length that is none, or two that differ */
};

/* Appends a line, with its end, to a block: what is to stand at `out`. Control characters become
 * blanks (RFC 9110, 5.5), or metadata would not give back what was read of the line. Blanks
 * before the colon move behind it (RFC 9112, 5.1). */
void gb_origin_head_add(char *out, const char *line, size_t len);

/* The next line of a block. Lines without a colon, and folded ones, are passed over. */
bool gb_origin_head_next(struct gb_http_text *lines, struct gb_http_text *name,
                         struct gb_http_text *value);

/* The value of the first line of that name, or an absent text. */
struct gb_http_text gb_origin_head_find(struct gb_http_text lines, struct gb_http_text name);

/* Writes the values of all lines of that name as one list. Returns its length, or -ENAMETOOLONG. */
int64_t gb_origin_head_join(struct gb_http_text lines, struct gb_http_text name, char *out,
                            size_t size);

/* What `lines`, the answer to a request sent at `requested_s`, say. */
void gb_origin_head_read(struct gb_origin_head *head, int status, struct gb_http_text lines,
                         int64_t requested_s, int64_t received_s);

/* For a cache that stands for its origin: a valid CDN-Cache-Control replaces Cache-Control and
 * Expires, and the answer is kept a while for when the origin cannot be reached. */
void gb_origin_head_for_gateway(struct gb_origin_head *head);

/* The size of the whole of which a 206 is one part, or GB_ORIGIN_HEAD_LENGTH_UNKNOWN. */
uint64_t gb_origin_head_whole_length(const struct gb_origin_head *head);

/* Whether the lines have a Content-Range that places the body within something larger. */
bool gb_origin_head_has_range(struct gb_http_text lines);

/* Whether its Content-Range is the whole, from the first byte to the last. */
bool gb_origin_head_spans_whole(const struct gb_origin_head *head);

/* Whether a field is a checksum of the message's body, and so wrong for a part of it. */
bool gb_origin_head_is_checksum(struct gb_http_text name);

/* Whether the answer to a request with these directives, of which no field told who asked unless
 * `authorized` says so, may be kept: RFC 9111's rules, and of what they allow only whole answers
 * that set no cookie. */
bool gb_origin_head_may_keep(const struct gb_origin_head *head,
                             const struct gb_cache_control *request);

/* Whether it may also be given to others who asked for the same at the same time: what may be kept,
 * and errors that do not say that they are for one alone. A gateway passes cookies on, so its
 * errors may be for one alone without saying so. */
bool gb_origin_head_may_share(const struct gb_origin_head *head,
                              const struct gb_cache_control *request);

/* Whether a field of a message is passed on: not what is about one connection or proxy (RFC 9110,
 * 7.6.1), with `lines` for what Connection names, nor Content-Length. */
bool gb_origin_head_passes(struct gb_http_text lines, struct gb_http_text name);

/* ---- what is kept ---------------------------------------------------------------------------- */

/* The birth of the answer: `now` less its age then. */
int64_t gb_origin_head_birth_s(const struct gb_origin_head *head);

/* How long from its birth on it is of use: fresh, stale within what the origin grants, and with a
 * validator a while longer. */
int64_t gb_origin_head_kept_s(const struct gb_origin_head *head);

/* Writes the lines of a stored answer as a 304 updates them (RFC 9111, 3.2), for
 * gb_origin_head_read. The 304's Set-Cookie is left out. Returns their length, or -ENAMETOOLONG. */
int64_t gb_origin_head_update(struct gb_http_text stored, struct gb_http_text update, char *out,
                              size_t size);

/* ---- what is asked --------------------------------------------------------------------------- */

/* Whether a field of a request is sent to the origin: those by which it may choose a variant. */
bool gb_origin_head_asks(struct gb_http_text name);

/* Whether a Via field names this server. */
bool gb_origin_head_names(struct gb_http_text via, struct gb_http_text name);

/* What tells variants apart (cache_control.h), with the fields of `lines`. Returns its length, or a
 * fault: no variant can be told. */
int64_t gb_origin_head_variant(struct gb_http_text vary, struct gb_http_text lines, char *out,
                               size_t size);

#endif
