/*
 * Requests that an origin answers.
 *
 *     http_origin_request.c  their keys, and the fields that go to the origin
 *     http_origin.c          GET and HEAD: the store, the origin, or both
 *     http_origin_answer.c   answers with what the origin sends
 *     http_origin_fields.c   the origin's fields in an answer
 *     http_origin_apart.c    reading a head that lies apart from its object
 *     http_pages.c           objects that are cached in pages
 *     http_s3.c              signatures, with --s3
 *     http_proxy.c           a proxy's routes, and requests that it only passes on
 *     http_purge.c           the admin listener's purge, by URL or prefix
 */
#ifndef GB_SERVER_HTTP_ORIGIN_H
#define GB_SERVER_HTTP_ORIGIN_H

#include "proto/cache/origin_client.h"
#include "server/http/object/http_object.h"
#include "server/http/proxy/http_pages.h"
#include "server/http/proxy/http_s3.h"
#include "server/origin/origin_keys.h"

struct gb_http_origin_apart;

/* Who asks, as far as the origin learns it. */
struct gb_http_origin_client {
    enum gb_origin_signed signs;
    bool has_cookie;
    bool bypasses; /* has a cookie of --bypass-cookie */
};

struct gb_http_origin {
    struct gb_http_origin_client client;
    struct gb_origin_follower *follower;
    struct gb_http_pages *pages; /* owned; NULL: no record is being served */
    enum gb_http_paging paging;
    struct gb_http_origin_apart *apart; /* is being read */
    char *path;                         /* owned: of the origin's URL; made when it is needed */
    char *fields;              /* owned: the next four lie in it; made when they are needed */
    struct gb_http_text lines; /* see gb_origin_ask */
    struct gb_http_text extra;
    struct gb_http_text range;
    struct gb_http_text conditions;
    size_t base_len;     /* of the request's key without a variant */
    unsigned char *meta; /* owned: of the stale object, or as a 304 has updated it */
    size_t meta_len;
    struct gb_origin_kept kept; /* lies in it */
    uint64_t version;           /* of what stands at the key; 0: nothing */
    uint64_t stand_in;          /* the version that must do, since the origin has failed; 0: none */
    char *cookies;              /* owned: the lines of a 304 to this very request */
    const char *forward;        /* why the origin was asked, for Cache-Status; NULL: it was not */
    int forward_status;         /* what it said; 0: nothing */
    bool collapsed;
    bool stores;
    bool has_kept;
    bool unlisted;  /* the variant is a miss whatever its key has */
    bool has_head;  /* the look's object has the head that lay apart, or it cannot be had */
    bool validated; /* the origin has said that `version` is good */
    bool alone;
    bool unstored;
    bool unkept; /* the store is not asked either */
    bool passes; /* nor is it a GET that could be cached: see gb_origin_ask */
    bool authorized;
    bool loops;      /* the request has been here before */
    bool anew;       /* what was looked up is to be forgotten first */
    bool serves;     /* what was looked up is the answer */
    bool from_store; /* the rest of the body comes from there */
    bool resumes;    /* asked a second time, for the rest of the body */
    bool resumed;
    bool whole;         /* the client's range and conditions are not sent */
    bool fetched_whole; /* behind the client, who got a range */
    unsigned tries;
    uint64_t at;  /* next byte of the body */
    uint64_t end; /* UINT64_MAX: nobody knows */
    struct gb_origin_variant variant;
};

/* ---- http_origin_request.c ------------------------------------------------------------------ */

/* With --origin the query belongs to the key. Errors: -ENOMEM, -EINVAL. */
int gb_http_origin_key(struct gb_http_conn *conn);
/* Gives a request whose key is made its `origin`. Errors: -ENOMEM. */
int gb_http_origin_create(struct gb_http_conn *conn);
/* Makes `lines` and its like, once. Errors: -ENOMEM, GOBLIN_EMETA. */
int gb_http_origin_read_fields(struct gb_http_conn *conn);
/* Whether a plain GET of the whole object may be sent in the request's name. */
bool gb_http_origin_may_widen(const struct gb_http_conn *conn);
/* Follows a fill. Errors: also -ELOOP for a request that has been here before. */
int gb_http_origin_ask(struct gb_http_conn *conn);
/* The same for a request that the caller describes; the client's path and fields are added. */
int gb_http_origin_fetch(struct gb_http_conn *conn, struct gb_origin_ask *ask,
                         struct gb_origin_follower **out);
/* Answers with what the fault of one of these means. */
enum gb_http_outcome gb_http_origin_refuse(struct gb_http_conn *conn, int fault);
void gb_http_origin_leave(struct gb_http_origin *origin);
void gb_http_origin_clean(struct gb_http_conn *conn);
/* Right before a DELETE of the request's key: its variants go too, and its fills store nothing.
 * False: a fill is writing; the connection is suspended for a moment, and must call again. */
bool gb_http_origin_purge(struct gb_http_conn *conn);

/* ---- http_origin.c -------------------------------------------------------------------------- */

/* Prepares a GET or HEAD whose key is made, and gives it its step; or answers. */
enum gb_http_outcome gb_http_origin_begin(struct gb_http_conn *conn);
/* The object is not the one any more that was looked at: it has been forgotten. */
enum gb_http_outcome gb_http_origin_again(struct gb_http_conn *conn);
/* A paged object has changed, and its record has been deleted. */
enum gb_http_outcome gb_http_origin_restart(struct gb_http_conn *conn);

/* ---- http_origin_answer.c ------------------------------------------------------------------- */

/* Answers with what the follower reads. */
enum gb_http_outcome gb_http_origin_answer(struct gb_http_conn *conn);
/* Writes a fill's bytes from *at to `end` (UINT64_MAX: all) as far as they have come and the client
 * takes them. Returns GB_ORIGIN_END after the last, or a negative result of gb_origin_read. */
ssize_t gb_http_origin_relay(struct gb_http_conn *conn, struct gb_origin_follower *follower,
                             uint64_t *at, uint64_t end);
/* Answers for a follower that has failed. */
enum gb_http_outcome gb_http_origin_answer_failure(struct gb_http_conn *conn);

/* ---- http_origin_fields.c ------------------------------------------------------------------- */

/* Adds an origin's lines. `type` as for gb_http_add_object; `age_s` negative: no Age. */
void gb_http_origin_add_lines(struct gb_http_conn *conn, struct gb_http_response *response,
                              struct gb_http_text lines, const char *type, int64_t age_s);
/* What gb_http_add_object does, for an object with its origin's lines; false: it has none. */
bool gb_http_origin_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                               const struct gb_http_object *object, const char *type);
/* Adds what tells of the age of an old object that is an origin's; false: it is none. */
bool gb_http_origin_add_age(struct gb_http_conn *conn, struct gb_http_response *response,
                            const struct gb_http_object *object);
/* Via and Cache-Status, for every answer to a request that has an `origin`. */
void gb_http_origin_add_status(struct gb_http_conn *conn, struct gb_http_response *response);

/* ---- http_origin_apart.c -------------------------------------------------------------------- */

/* Replaces the metadata of the look's object by its head that lies apart, if that is there. Call it
 * until it says true, suspending in between. */
bool gb_http_origin_fetch_head(struct gb_http_conn *conn);
void gb_http_origin_drop_head(struct gb_http_origin *origin);

/* ---- http_proxy.c --------------------------------------------------------------------------- */

/* Whether every request on this connection is the origin's. */
bool gb_http_is_proxied(const struct gb_http_conn *conn);
/* Gives such a request its key and its step; or answers. */
enum gb_http_outcome gb_http_proxy_begin(struct gb_http_conn *conn);

/* ---- http_purge.c --------------------------------------------------------------------------- */

enum gb_http_outcome gb_http_purge(struct gb_http_conn *conn, struct gb_http_input *input);
void gb_http_purge_clean(struct gb_http_conn *conn);

#endif
