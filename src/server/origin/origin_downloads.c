/* S3 downloads that may be in progress: see origin_downloads.h. */
#include "server/origin/origin_downloads.h"

#include "server/origin/origin_internal.h"

#define NOTE_MS 60000

void gb_origin_downloads_note(struct gb_origin *origin, const struct gb_origin_download *part)
{
    (void)pthread_mutex_lock(&origin->downloads.lock);
    origin->downloads.notes[part->reader % GB_ORIGIN_DOWNLOADS] = *part;
    (void)pthread_mutex_unlock(&origin->downloads.lock);
}

bool gb_origin_downloads_would_mix(struct gb_origin *origin, const struct gb_origin_download *part)
{
    struct gb_origin_download *note = &origin->downloads.notes[part->reader % GB_ORIGIN_DOWNLOADS];
    bool mixes = false;
    (void)pthread_mutex_lock(&origin->downloads.lock);
    if (note->reader == part->reader && note->version != part->version) {
        mixes = note->first != part->first && part->at_ms < note->at_ms + NOTE_MS;
        *note = (struct gb_origin_download){0};
    }
    (void)pthread_mutex_unlock(&origin->downloads.lock);
    return mixes;
}
