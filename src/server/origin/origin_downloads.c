/* Tracks S3 downloads that may be in progress. See origin_downloads.h. */
#include "server/origin/origin_downloads.h"

#include "server/origin/origin_internal.h"

#define ENTRY_LIFETIME_MS 60000

/* Returns the set of GB_ORIGIN_DOWNLOAD_WAYS entries for this reader and object. */
static struct gb_origin_download *find_set(struct gb_origin *origin,
                                           const struct gb_origin_download *part)
{
    const size_t sets = GB_ORIGIN_DOWNLOADS / GB_ORIGIN_DOWNLOAD_WAYS;
    return &origin->downloads
                .entries[(part->object ^ part->reader) % sets * GB_ORIGIN_DOWNLOAD_WAYS];
}

/* Returns whether the entry is for the request's reader and object, and has not expired. */
static bool is_same_download(const struct gb_origin_download *entry,
                             const struct gb_origin_download *part)
{
    return entry->object == part->object && entry->reader == part->reader &&
           part->at_ms < entry->at_ms + ENTRY_LIFETIME_MS;
}

static bool is_complete(const struct gb_origin_download *entry)
{
    return entry->announced > 0 && entry->announced == entry->delivered;
}

/* Adds an earlier entry for the same version to `entry`, unless its downloads are complete. */
static void add_earlier(struct gb_origin_download *entry, const struct gb_origin_download *earlier)
{
    if (is_complete(earlier)) {
        return;
    }
    entry->first = earlier->first == entry->first ? entry->first : GB_ORIGIN_DOWNLOAD_ANY;
    /* Once bytes were delivered that no HEAD had announced, later HEADs are not counted. */
    entry->announced =
        earlier->delivered > earlier->announced ? 0 : entry->announced + earlier->announced;
    entry->delivered += earlier->delivered;
    if (earlier->source == GB_ORIGIN_DOWNLOAD_FROM_STORE) {
        entry->source = earlier->source;
    }
}

void gb_origin_downloads_add(struct gb_origin *origin, const struct gb_origin_download *part)
{
    struct gb_origin_download *set = find_set(origin, part);
    struct gb_origin_download *slot = set;
    struct gb_origin_download entry = *part;
    (void)pthread_mutex_lock(&origin->downloads.lock);
    /* Merge with the entry for this version if there is one; otherwise replace the oldest entry. */
    for (size_t i = 0; i < GB_ORIGIN_DOWNLOAD_WAYS; i++) {
        if (is_same_download(&set[i], part) && set[i].version == part->version) {
            slot = &set[i];
            add_earlier(&entry, slot);
            break;
        }
        slot = set[i].at_ms < slot->at_ms ? &set[i] : slot;
    }
    *slot = entry;
    (void)pthread_mutex_unlock(&origin->downloads.lock);
}

bool gb_origin_downloads_would_mix(struct gb_origin *origin, const struct gb_origin_download *part)
{
    const struct gb_origin_download *set = find_set(origin, part);
    bool mixes = false;
    (void)pthread_mutex_lock(&origin->downloads.lock);
    for (size_t i = 0; i < GB_ORIGIN_DOWNLOAD_WAYS && !mixes; i++) {
        /* If `first` is equal, the reader is repeating the only range that it has read. */
        mixes = is_same_download(&set[i], part) && set[i].version != part->version &&
                set[i].first != part->first && set[i].source == GB_ORIGIN_DOWNLOAD_FROM_STORE &&
                !is_complete(&set[i]);
    }
    (void)pthread_mutex_unlock(&origin->downloads.lock);
    return mixes;
}

void gb_origin_downloads_forget(struct gb_origin *origin, struct goblin_slice key)
{
    const uint64_t object = gb_origin_hash(key);
    (void)pthread_mutex_lock(&origin->downloads.lock);
    for (size_t i = 0; i < GB_ORIGIN_DOWNLOADS; i++) {
        if (origin->downloads.entries[i].object == object) {
            origin->downloads.entries[i] = (struct gb_origin_download){};
        }
    }
    (void)pthread_mutex_unlock(&origin->downloads.lock);
}
