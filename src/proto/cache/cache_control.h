/*
 * The caching rules for a shared HTTP cache: whether a response may be stored, how long it is
 * fresh, how old it is, and whether it may be used now. Section numbers refer to RFC 9111, which
 * also defines must-understand. RFC 5861 defines stale-while-revalidate and stale-if-error, and RFC
 * 8246 defines immutable.
 *
 * Malformed fields get the cautious interpretation: a directive's seconds are 0 if they are not a
 * number, an invalid Vary counts as `*`, and an invalid Expires is in the past. If a directive
 * with seconds appears twice, the shorter counts. Directives that contradict each other all apply.
 *
 * The origin may check a credential that the cache cannot recognize, such as a key in a header of
 * its own. So only the origin or the operator can permit reuse. No lifetime is guessed (4.2.2), and
 * a request can only make the rules stricter: its max-stale and stale-if-error are ignored.
 *
 * Units: seconds; times count from 1970-01-01 UTC. Threads: pure functions, any thread.
 */
#ifndef GB_PROTO_CACHE_CONTROL_H
#define GB_PROTO_CACHE_CONTROL_H

#include "proto/http/http_text.h"

/* The value of a duration or time that the message does not give. */
#define GB_CACHE_CONTROL_ABSENT INT64_C(-1)

/* The maximum age: 2^31, as section 1.2.2 requires. */
#define GB_CACHE_CONTROL_AGE_MAX INT64_C(2147483648)

/* How long a stale response may be served while the origin cannot be reached. */
#define GB_CACHE_CONTROL_OFFLINE_MAX INT64_C(600)

/* The Cache-Control directives of a request or a response. */
struct gb_cache_control {
    bool no_store;
    bool no_cache; /* also set by the form with field names, as section 5.2.2.4 allows */
    bool no_transform;
    bool only_if_cached;
    bool must_revalidate;
    bool must_understand;
    bool proxy_revalidate;
    bool is_private; /* also set by the form with field names */
    bool is_public;
    bool immutable;
    /* This field and those below are GB_CACHE_CONTROL_ABSENT without their directive. */
    int64_t max_age_s;
    int64_t s_maxage_s;
    int64_t min_fresh_s;
    int64_t stale_if_error_s;
    int64_t stale_while_revalidate_s;
};

void gb_cache_control_init(struct gb_cache_control *control);

/* Sets or clears the flag of the directive `name`. Does nothing if that directive is not a flag. */
void gb_cache_control_set_flag(struct gb_cache_control *control, struct gb_http_text name,
                               bool value);

/* Adds the directives of one Cache-Control line. Unknown directives are ignored. */
void gb_cache_control_add(struct gb_cache_control *control, struct gb_http_text field);

/* Adds the directives of one CDN-Cache-Control line. Returns false if the line is empty or invalid;
 * the caller must then ignore the whole field, including directives already added. */
bool gb_cache_control_add_targeted(struct gb_cache_control *control, struct gb_http_text field);

/* The properties of a received response that the caching rules need. */
struct gb_cache_response {
    struct gb_cache_control control;
    int status;
    bool vary_all;       /* Vary: * */
    bool authorized;     /* its request had an Authorization field */
    bool with_cookie;    /* its request reached the origin with a Cookie field */
    int64_t date_s;      /* Date; if ABSENT, received_s is used instead */
    int64_t expires_s;   /* Expires, or ABSENT; 0 if it is not a valid date */
    int64_t modified_s;  /* Last-Modified, or ABSENT */
    int64_t age_s;       /* Age, or ABSENT */
    int64_t requested_s; /* when its request was sent, by this cache's clock */
    int64_t received_s;  /* when its header arrived */
    /* The operator's lifetime for a response that states none, or 0. */
    int64_t assumed_lifetime_s;
};

/* Parses an Age field. Of a list, the first member counts (5.1). Returns GB_CACHE_CONTROL_ABSENT if
 * that is not a number. */
int64_t gb_cache_control_age_field(struct gb_http_text field);

/* Returns whether the origin gave no information on the response's freshness. Applications omit it
 * on pages that they generate for one user, so such a response is neither stored nor reused for
 * requests with cookies. */
bool gb_cache_control_lacks_lifetime(const struct gb_cache_response *response);

/* Returns whether other caches may guess a lifetime from Last-Modified (4.2.2). */
bool gb_cache_control_allows_guess(const struct gb_cache_response *response);

/* Returns whether a shared cache may store the response to a GET with the directives `request`
 * (section 3). Partial responses (206), 304 responses and those with `Vary: *` are not stored: the
 * RFC allows it, but they are of no use here. */
bool gb_cache_control_may_store(const struct gb_cache_response *response,
                                const struct gb_cache_control *request);

/* Returns the freshness lifetime in a shared cache, counted from the response's creation (4.2.1).
 * It is given by s-maxage, max-age, Expires or assumed_lifetime_s, in that order. At least 0. */
int64_t gb_cache_control_lifetime(const struct gb_cache_response *response);

/* Returns the response's age at `now_s` (4.2.3). Never negative. */
int64_t gb_cache_control_age(const struct gb_cache_response *response, int64_t now_s);

enum gb_cache_use {
    GB_CACHE_FRESH,      /* serve it */
    GB_CACHE_BEHIND,     /* serve it, and revalidate it in the background */
    GB_CACHE_VALIDATE,   /* revalidate it with the origin first */
    GB_CACHE_IMPOSSIBLE, /* respond 504: it needs revalidation, but only-if-cached is set */
};

/* Decides how a stored response may be used at `now_s`, for a request with these directives (4,
 * 4.2.4). */
enum gb_cache_use gb_cache_control_use(const struct gb_cache_response *response,
                                       const struct gb_cache_control *request, int64_t now_s);

/* Returns whether a stored response may be served when the origin cannot be reached or responds
 * with 500, 502, 503 or 504. A stale response needs a stale-if-error of its own,
 * and no directive may forbid stale responses. */
bool gb_cache_control_use_on_error(const struct gb_cache_response *response,
                                   const struct gb_cache_control *request, int64_t now_s);

/* Returns whether a stored response may be served, even without stale-if-error, when the origin
 * cannot be reached (4.2.4). */
bool gb_cache_control_use_offline(const struct gb_cache_response *response,
                                  const struct gb_cache_control *request, int64_t now_s);

/* ---- Vary ------------------------------------------------------------------------------------ */

enum { GB_CACHE_VARY_NAMES_MAX = 128 };

/* Returns the value of line `number` (from 0) among the request's fields called `name`, or an
 * absent text after the last such line. */
typedef struct gb_http_text (*gb_cache_field_fn)(void *arg, struct gb_http_text name,
                                                 size_t number);

/*
 * Writes the key that identifies a variant of a response, from the request fields that `vary`
 * names. For each name, in sorted order, the key has
 *
 *     name in lower case ':' its lines joined by ',' without spaces around commas '\n'
 *
 * or only `name` '\n' if the request lacks the field. Requests with equal keys select the same
 * variant (4.1).
 *
 * Returns the key's length, or -ENAMETOOLONG if `size` is too small. Returns -EINVAL if `vary` has
 * `*`, is not a list of names, or has more than GB_CACHE_VARY_NAMES_MAX; no other request matches
 * such a response.
 */
int64_t gb_cache_control_vary_key(struct gb_http_text vary, gb_cache_field_fn field, void *arg,
                                  char *out, size_t size);

#endif
