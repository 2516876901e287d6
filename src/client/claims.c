/* Attempts at locks whose outcome is not known: see claims.h. */
#include "client/claims.h"

#include <stdlib.h>
#include <string.h>

#define CLAIMS_MAX 1024u

struct gb_claim {
    struct gb_claim *older;
    struct gb_claim_identity identity;
    size_t key_len;
    unsigned char key[];
};

static void drop(struct gb_claim **link)
{
    struct gb_claim *claim = *link;
    *link = claim->older;
    free(claim);
}

void gb_claims_add(struct gb_claims *claims, struct goblin_slice key,
                   const struct gb_claim_identity *identity)
{
    struct gb_claim *claim = malloc(sizeof(*claim) + key.len);
    if (claim == NULL) {
        return;
    }
    *claim = (struct gb_claim){.older = claims->newest, .identity = *identity, .key_len = key.len};
    memcpy(claim->key, key.data, key.len);
    claims->newest = claim;
    for (unsigned count = 1; claim->older != NULL; claim = claim->older, count++) {
        if (count == CLAIMS_MAX) {
            drop(&claim->older);
            return;
        }
    }
}

bool gb_claims_take(struct gb_claims *claims, struct goblin_slice key,
                    struct gb_claim_identity *identity)
{
    for (struct gb_claim **link = &claims->newest; *link != NULL; link = &(*link)->older) {
        if ((*link)->key_len == key.len && memcmp((*link)->key, key.data, key.len) == 0) {
            *identity = (*link)->identity;
            drop(link);
            return true;
        }
    }
    return false;
}

void gb_claims_fini(struct gb_claims *claims)
{
    while (claims->newest != NULL) {
        drop(&claims->newest);
    }
}
