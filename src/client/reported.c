/* The last reported state of a watched key: see reported.h. */
#include "client/reported.h"

#include <string.h>

#include "base/bits.h"

/* Mixes a word into the digest. For a given digest, no two words give the same result. */
static uint64_t mix(uint64_t digest, uint64_t word)
{
    digest = (digest ^ word) * UINT64_C(0x9e3779b97f4a7c15);
    digest = (digest ^ (digest >> 32)) * UINT64_C(0xbf58476d1ce4e5b9);
    return digest ^ (digest >> 29);
}

static uint64_t digest_of(const struct goblin_client_event *event)
{
    const unsigned char *bytes = event->value.data;
    uint64_t digest = mix(mix(1, event->size), event->value_omitted);
    for (size_t at = 0; at < event->value.len; at += sizeof(uint64_t)) {
        uint64_t word = 0;
        memcpy(&word, bytes + at, gb_min(sizeof(word), event->value.len - at));
        digest = mix(digest, word);
    }
    return digest;
}

bool gb_reported_update(struct gb_reported *reported, const struct goblin_client_event *event)
{
    const struct gb_reported before = *reported;
    *reported = (struct gb_reported){
        .version = event->version,
        .digest = event->status == GOBLIN_OK ? digest_of(event) : 0,
    };
    return reported->version != before.version || reported->digest != before.digest;
}
