/* S3 downloads that may be in progress: see origin_downloads.h. */
#include "server/origin/origin_downloads.h"

#include "server/origin/origin_internal.h"

#define NOTE_MS 60000

/* The GB_ORIGIN_DOWNLOAD_WAYS places for the notes of this reader and object. */
static struct gb_origin_download *places_of(struct gb_origin *origin,
                                            const struct gb_origin_download *part)
{
    const size_t sets = GB_ORIGIN_DOWNLOADS / GB_ORIGIN_DOWNLOAD_WAYS;
    return &origin->downloads.notes[(part->object ^ part->reader) % sets * GB_ORIGIN_DOWNLOAD_WAYS];
}

static bool concerns(const struct gb_origin_download *note, const struct gb_origin_download *part)
{
    return note->object == part->object && note->reader == part->reader &&
           part->at_ms < note->at_ms + NOTE_MS;
}

static bool is_complete(const struct gb_origin_download *note)
{
    return note->announced > 0 && note->announced == note->delivered;
}

static void add_earlier(struct gb_origin_download *note, const struct gb_origin_download *earlier)
{
    if (is_complete(earlier)) {
        return;
    }
    note->first = earlier->first == note->first ? note->first : GB_ORIGIN_DOWNLOAD_ANY;
    /* After bytes that no HEAD had announced, later HEADs do not count. */
    note->announced =
        earlier->delivered > earlier->announced ? 0 : note->announced + earlier->announced;
    note->delivered += earlier->delivered;
    if (earlier->source == GB_ORIGIN_DOWNLOAD_REMEMBERED) {
        note->source = earlier->source;
    }
}

void gb_origin_downloads_note(struct gb_origin *origin, const struct gb_origin_download *part)
{
    struct gb_origin_download *notes = places_of(origin, part);
    struct gb_origin_download *place = notes;
    struct gb_origin_download note = *part;
    (void)pthread_mutex_lock(&origin->downloads.lock);
    for (size_t i = 0; i < GB_ORIGIN_DOWNLOAD_WAYS; i++) {
        if (concerns(&notes[i], part) && notes[i].version == part->version) {
            place = &notes[i];
            add_earlier(&note, place);
            break;
        }
        place = notes[i].at_ms < place->at_ms ? &notes[i] : place;
    }
    *place = note;
    (void)pthread_mutex_unlock(&origin->downloads.lock);
}

bool gb_origin_downloads_would_mix(struct gb_origin *origin, const struct gb_origin_download *part)
{
    const struct gb_origin_download *notes = places_of(origin, part);
    bool mixes = false;
    (void)pthread_mutex_lock(&origin->downloads.lock);
    for (size_t i = 0; i < GB_ORIGIN_DOWNLOAD_WAYS && !mixes; i++) {
        mixes = concerns(&notes[i], part) && notes[i].version != part->version &&
                notes[i].first != part->first && notes[i].source == GB_ORIGIN_DOWNLOAD_REMEMBERED &&
                !is_complete(&notes[i]);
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
