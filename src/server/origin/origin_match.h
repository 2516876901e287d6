/*
 * Decides whether a response may supply bytes of a stored object.
 *
 * Bytes of two responses can be joined only if both carry the same representation (RFC 9110, 3.2
 * and 15.3.7.3). A strong ETag should prove that, but origins also keep their ETag when they
 * compress on the fly or select by a cookie. So everything that selects a representation is
 * compared. Both must be responses to GET, because origins respond to HEAD differently.
 *
 * S3 can change an object's date without changing its bytes, and its Vary concerns only headers.
 * For S3, therefore, only the ETag, the size and the encoding are compared.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_ORIGIN_MATCH_H
#define GB_SERVER_ORIGIN_MATCH_H

#include "proto/cache/origin_kept.h"

struct gb_origin_options;

/* The properties that identify one representation of an object. */
struct gb_origin_representation {
    struct gb_http_text etag;
    uint64_t size;               /* of the whole object; may be GB_ORIGIN_HEAD_LENGTH_UNKNOWN */
    int64_t modified_s;          /* may be GB_CACHE_CONTROL_ABSENT */
    struct gb_http_text lines;   /* the headers, for Content-Encoding and Vary */
    struct gb_http_text variant; /* the digest of the request's values for Vary */
};

/* Returns the representation of a stored response. `size` is the size of the stored object, and is
 * ignored for a record. */
struct gb_origin_representation gb_origin_match_kept(const struct gb_origin_kept *kept,
                                                     uint64_t size);
/* Returns the representation of a response that has just arrived. */
struct gb_origin_representation gb_origin_match_head(const struct gb_origin_head *head,
                                                     struct gb_http_text variant);

/* A request for a range of a known representation. */
struct gb_origin_part {
    struct gb_origin_representation of;
    uint64_t first;
    /* Exclusive; 0: the whole object, whose size may then be unknown unless it is encoded. */
    uint64_t end;
    struct gb_http_text request; /* the request's headers */
    bool is_measured;            /* the caller notices if the body is shorter than `of.size` */
};

/* The meaning of the response to such a request. */
enum gb_origin_match_result {
    GB_ORIGIN_MATCH_ERROR,         /* a temporary error, or no response */
    GB_ORIGIN_MATCH_PART,          /* the body is exactly the range */
    GB_ORIGIN_MATCH_WHOLE,         /* the body is the whole representation */
    GB_ORIGIN_MATCH_OTHER_VERSION, /* also if the object is gone, or cannot be read in ranges */
    GB_ORIGIN_MATCH_REFUSAL,       /* the origin refuses or redirects this client */
};

/* Classifies `response`, the origin's response to the request for `part`. */
enum gb_origin_match_result gb_origin_match(const struct gb_origin_options *options,
                                            const struct gb_origin_part *part,
                                            const struct gb_origin_head *response);

/* Classifies a status other than 200 and 206 as an error, another version or a refusal. */
enum gb_origin_match_result gb_origin_match_status(int status);

/* Returns the Content-Encoding in these headers; empty if there is none or it is "identity". */
struct gb_http_text gb_origin_match_encoding(struct gb_http_text lines);

#endif
