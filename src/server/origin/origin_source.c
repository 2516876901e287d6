/*
 * Reads and writes the file ORIGIN, which records the origin that the stored responses belong to.
 * See origin_source.h.
 */
#include "server/origin/origin_source.h"

#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"
#include "server/util/record_file.h"

#define NAME       "ORIGIN"
#define MAGIC      UINT64_C(0x524f4e494c424f47) /* "GOBLINOR" */
#define BODY_BYTES 32u
#define FILE_BYTES 40u

/* The contents of an ORIGIN file. */
struct record {
    uint64_t url; /* the hash of the URL; 0: the file is damaged */
    struct gb_origin_source source;
};

/* Hashes a URL to a value that is never 0. The hash ignores the password, the case of the host,
 * trailing slashes, and whether the default port is written. Errors: -ENOMEM. */
static int hash_url(const char *text, uint64_t *out)
{
    static const CURLUPart parts[] = {CURLUPART_SCHEME, CURLUPART_USER, CURLUPART_HOST,
                                      CURLUPART_PORT, CURLUPART_PATH};
    CURLU *url = curl_url();
    bool good = url != NULL && curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK;
    uint64_t hashes[GB_ARRAY_LEN(parts)] = {};
    for (size_t i = 0; good && i < GB_ARRAY_LEN(parts); i++) {
        char *part = NULL;
        good = curl_url_get(url, parts[i], &part, CURLU_DEFAULT_PORT) != CURLUE_OUT_OF_MEMORY;
        size_t len = part != NULL ? strlen(part) : 0;
        while (len > 0 && part[len - 1] == '/') {
            len--;
        }
        for (size_t at = 0; parts[i] == CURLUPART_HOST && at < len; at++) {
            part[at] = gb_http_text_lower(part[at]);
        }
        hashes[i] = gb_origin_hash((struct goblin_slice){part, len});
        curl_free(part);
    }
    curl_url_cleanup(url);
    *out = gb_origin_hash((struct goblin_slice){hashes, sizeof(hashes)}) | 1;
    return good ? GOBLIN_OK : -ENOMEM;
}

static void encode(const struct record *record, unsigned char bytes[FILE_BYTES])
{
    gb_store_le64(bytes, MAGIC);
    gb_store_le64(bytes + 8, record->url);
    gb_store_le64(bytes + 16, record->source.number);
    gb_store_le64(bytes + 24, record->source.adopts);
    gb_store_le64(bytes + BODY_BYTES, gb_origin_hash((struct goblin_slice){bytes, BODY_BYTES}));
}

/* Reads the directory's file. Returns false if there is none. If the file is damaged or unreadable,
 * returns true with out->url set to 0. */
static bool read_record(const char *dir, struct record *out)
{
    unsigned char bytes[FILE_BYTES] = {};
    unsigned char expected[FILE_BYTES];
    *out = (struct record){.url = 0};
    const int rc = gb_record_file_read(dir, NAME, bytes, sizeof(bytes));
    const struct record record = {gb_load_le64(bytes + 8),
                                  {gb_load_le64(bytes + 16), bytes[24] != 0}};
    encode(&record, expected);
    if (rc == 0 && memcmp(bytes, expected, sizeof(bytes)) == 0) {
        *out = record;
    }
    return rc != -ENOENT;
}

/* Writes the record unless the directory has it already. Logs a failure. */
static void update_record(const char *dir, const struct record *record, struct gb_log *log)
{
    struct record existing;
    (void)read_record(dir, &existing);
    bool same = existing.url == record->url && existing.source.number == record->source.number;
    unsigned char bytes[FILE_BYTES];
    encode(record, bytes);
    int rc = GOBLIN_OK;
    if (!same) {
        rc = gb_record_file_write(dir, NAME, bytes, sizeof(bytes));
    }
    if (rc < 0) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("directory", dir),
                                              GB_LOG_TEXT("error", goblin_strerror(rc))};
        gb_log_event(log, GOBLIN_LOG_WARN, "origin_not_recorded", fields, 2);
    }
}

int gb_origin_source_init(struct gb_origin *origin, const char *const *dirs, size_t dir_count,
                          struct gb_log *log)
{
    const char *moved_from = origin->options.moved_from;
    uint64_t url = 0;
    uint64_t former = 0;
    if (hash_url(origin->base, &url) < 0 ||
        hash_url(moved_from != NULL ? moved_from : origin->base, &former) < 0) {
        return -ENOMEM;
    }
    /* Treat --s3 as another origin: objects stored in one mode must not reach the clients of the
     * other. */
    if (origin->options.s3) {
        url = ~url | 1;
        former = ~former | 1;
    }
    /* Use the first intact file. If there is no file, the source is derived from the URL, so that
     * the responses in a restored backup are recognized. */
    struct record record = {url, {former, !origin->options.s3}};
    for (size_t i = 0; i < dir_count; i++) {
        struct record found;
        if (read_record(dirs[i], &found)) {
            record = found;
            if (found.url != 0) {
                break;
            }
        }
    }
    /* The origin has changed. A new random source makes all stored responses misses. */
    if (record.url != url && record.url != former) {
        const struct goblin_slice random = {origin->name, strlen(origin->name)};
        const struct gb_log_field text[] = {GB_LOG_TEXT(
            "text", "the former origin's responses will not be served; see --origin-moved-from")};
        record.source = (struct gb_origin_source){gb_origin_hash(random) | 1, false};
        gb_log_event(log, GOBLIN_LOG_WARN, "origin_changed", text, 1);
    }
    record.url = url;
    for (size_t i = 0; i < dir_count; i++) {
        update_record(dirs[i], &record, log);
    }
    origin->source = record.source;
    return GOBLIN_OK;
}

bool gb_origin_source_owns(const struct gb_origin *origin, const struct gb_origin_kept *kept)
{
    return kept->source == 0 ? origin->source.adopts : kept->source == origin->source.number;
}
