/*
 * A client's attempts at locks whose outcome is not known. The next attempt at such a lock goes on
 * under the same identity. It thus recognizes its own key, and the cluster refuses a late copy of
 * the earlier request.
 *
 * Threads: the client's.
 */
#ifndef GB_CLIENT_CLAIMS_H
#define GB_CLIENT_CLAIMS_H

#include <goblin-client.h>

#define GB_CLIENT_ID_BYTES 33u

struct gb_claim_identity {
    char id[GB_CLIENT_ID_BYTES];
    uint64_t serial; /* of its last write */
};

/* Starts zeroed. */
struct gb_claims {
    struct gb_claim *newest;
};

/* Beyond 1,024 claims the oldest is forgotten, as is this one without memory. Such a key is waited
 * for like that of another holder. */
void gb_claims_add(struct gb_claims *claims, struct goblin_slice key,
                   const struct gb_claim_identity *identity);
/* Removes the claim to `key`. False: there is none. */
bool gb_claims_take(struct gb_claims *claims, struct goblin_slice key,
                    struct gb_claim_identity *identity);
void gb_claims_fini(struct gb_claims *claims);

#endif
