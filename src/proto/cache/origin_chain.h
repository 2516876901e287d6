/*
 * Applies the caching rules of followed redirects to the response at the end of their chain.
 *
 * Problem: That response is stored under the first URL, but only the redirects know which clients
 * may have it there, and for how long. A private redirect may lead to a public file.
 *
 * Method: A chain collects the strictest rules of its redirects, and writes them into the final
 * response's field lines. Storing, sharing, revalidation and downstream caches then need no other
 * knowledge of it.
 *
 * Invariants: The rewritten response may be stored only if the original may, and is never fresh or
 * usable for longer. A redirect without caching fields changes nothing. One that states a lifetime
 * for a request with Authorization needs, like any response, a directive that permits sharing.
 *
 * Units: seconds; times count from 1970-01-01 UTC.
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_ORIGIN_CHAIN_H
#define GB_PROTO_ORIGIN_CHAIN_H

#include "proto/cache/origin_head.h"

enum { GB_ORIGIN_CHAIN_VARY_MAX = 1024 };

/* Until when all redirects may be used. INT64_MAX: none of them states a limit. */
struct gb_origin_chain_limits {
    int64_t shared_s;       /* fresh in a shared cache */
    int64_t browser_s;      /* fresh in a private cache */
    int64_t revalidating_s; /* by stale-while-revalidate */
    int64_t on_error_s;     /* by stale-if-error */
};

struct gb_origin_chain {
    /* The flags that restrict caching. Its s_maxage_s only shows whether a redirect had one. */
    struct gb_cache_control control;
    struct gb_origin_chain_limits until;
    size_t vary_len;
    char vary[GB_ORIGIN_CHAIN_VARY_MAX]; /* the names in Vary, each followed by a comma */
};

void gb_origin_chain_init(struct gb_origin_chain *chain);

/* Adds the rules of a redirect. */
void gb_origin_chain_add(struct gb_origin_chain *chain, const struct gb_origin_head *redirect);

/* Writes the field lines of `last`, the final response, with the rules of the chain. Returns their
 * length, or -ENAMETOOLONG. */
int64_t gb_origin_chain_write(const struct gb_origin_chain *chain,
                              const struct gb_origin_head *last, char *out, size_t size);

#endif
