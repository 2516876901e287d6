/*
 * Whether a response may supply bytes of a stored object.
 *
 * Bytes of two responses can be joined only if both carry the same representation (RFC 9110, 3.2
 * and 15.3.7.3). A strong ETag should prove that, but origins also keep it when they compress on
 * the fly or select by a cookie. So everything that selects a representation is compared. Both
 * responses must be to GET: origins answer HEAD differently.
 *
 * S3 changes an object's date without its bytes, and its Vary concerns only headers. There, the
 * ETag, the size and the encoding decide.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_ORIGIN_MATCH_H
#define GB_SERVER_ORIGIN_MATCH_H

#include "proto/cache/origin_kept.h"

struct gb_origin_options;

struct gb_origin_representation {
    struct gb_http_text etag;
    uint64_t size;               /* of the whole; may be GB_ORIGIN_HEAD_LENGTH_UNKNOWN */
    int64_t modified_s;          /* may be GB_CACHE_CONTROL_ABSENT */
    struct gb_http_text lines;   /* the headers, for Content-Encoding and Vary */
    struct gb_http_text variant; /* the digest of the request's values for Vary */
};

/* `size` is that of the stored object, and is ignored for a record. */
struct gb_origin_representation gb_origin_match_kept(const struct gb_origin_kept *kept,
                                                     uint64_t size);
struct gb_origin_representation gb_origin_match_head(const struct gb_origin_head *head,
                                                     struct gb_http_text variant);

/* A request for a range of a known representation. */
struct gb_origin_part {
    struct gb_origin_representation of;
    uint64_t first;
    uint64_t end; /* 0: the whole, whose size may then be unknown unless it is encoded */
    struct gb_http_text request; /* its headers */
};

/* What the response to such a request means. */
enum gb_origin_answer {
    GB_ORIGIN_ANSWER_ERROR,         /* a passing error, or no response */
    GB_ORIGIN_ANSWER_PART,          /* the body is exactly the range */
    GB_ORIGIN_ANSWER_WHOLE,         /* the body is the whole representation */
    GB_ORIGIN_ANSWER_OTHER_VERSION, /* also none at all, or one that cannot be read in ranges */
    GB_ORIGIN_ANSWER_REFUSAL,       /* of this client; a redirect too */
};

enum gb_origin_answer gb_origin_match(const struct gb_origin_options *options,
                                      const struct gb_origin_part *part,
                                      const struct gb_origin_head *response);

/* Whether a status other than 200 and 206 is an error, another version or a refusal. */
enum gb_origin_answer gb_origin_match_status(int status);

/* The Content-Encoding among these headers; empty for none and for "identity". */
struct gb_http_text gb_origin_match_encoding(struct gb_http_text lines);

bool gb_origin_match_varies_by(struct gb_http_text lines, struct gb_http_text name);

#endif
