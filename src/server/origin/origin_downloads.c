/* S3 downloads that may be in progress: see origin_downloads.h. */
#include "server/origin/origin_downloads.h"

#include "server/origin/origin_internal.h"

#define NOTE_MS 60000

static struct gb_origin_download *place_of(struct gb_origin *origin,
                                           const struct gb_origin_download *part)
{
    return &origin->downloads.notes[(part->object ^ part->reader) % GB_ORIGIN_DOWNLOADS];
}

void gb_origin_downloads_note(struct gb_origin *origin, const struct gb_origin_download *part)
{
    (void)pthread_mutex_lock(&origin->downloads.lock);
    *place_of(origin, part) = *part;
    (void)pthread_mutex_unlock(&origin->downloads.lock);
}

bool gb_origin_downloads_would_mix(struct gb_origin *origin, const struct gb_origin_download *part)
{
    struct gb_origin_download *note = place_of(origin, part);
    bool mixes = false;
    (void)pthread_mutex_lock(&origin->downloads.lock);
    if (note->object == part->object && note->reader == part->reader &&
        note->version != part->version) {
        mixes = note->first != part->first && part->at_ms < note->at_ms + NOTE_MS;
        *note = (struct gb_origin_download){0};
    }
    (void)pthread_mutex_unlock(&origin->downloads.lock);
    return mixes;
}

void gb_origin_downloads_forget(struct gb_origin *origin, struct goblin_slice key)
{
    const uint64_t object = gb_origin_hash(key);
    (void)pthread_mutex_lock(&origin->downloads.lock);
    for (size_t i = 0; i < GB_ORIGIN_DOWNLOADS; i++) {
        if (origin->downloads.notes[i].object == object) {
            origin->downloads.notes[i] = (struct gb_origin_download){0};
        }
    }
    (void)pthread_mutex_unlock(&origin->downloads.lock);
}
