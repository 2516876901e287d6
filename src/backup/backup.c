/* Encodes and decodes the pages of a backup. See backup.h. */
#include "backup/backup.h"

#include <string.h>

#include <xxhash.h>

#include "base/bits.h"

#define MAGIC        "GOBLINBK"
#define STORE_FORMAT 2u
#define VERSION_AT   8u
#define LENGTH_AT    9u
#define CHECKSUM_AT  13u

/* Returns the checksum of the `len` bytes after the prefix. The version is the seed, so that a
 * damaged version byte cannot turn one format into the other. */
static uint64_t checksum(const unsigned char *prefix, size_t len)
{
    return XXH3_64bits_withSeed(prefix + GB_BACKUP_PREFIX, len, prefix[VERSION_AT] - 1u);
}

static const struct goblin_slice offset_key = {GB_KV_INTERNAL_PREFIX "t",
                                               sizeof(GB_KV_INTERNAL_PREFIX)};

struct gb_effect gb_backup_offset_effect(int64_t offset_ms)
{
    /* The bias makes the version positive for a negative offset too. */
    return (struct gb_effect){.kind = GB_EFFECT_DELETE,
                              .key = offset_key,
                              .info = {.version = (uint64_t)(offset_ms + GB_TIME_MS_MAX + 1)}};
}

void gb_backup_find_offset(const struct gb_effect *effect, int64_t *offset_ms)
{
    if (effect->kind == GB_EFFECT_DELETE && gb_codec_equal(effect->key, offset_key) &&
        effect->info.version <= 2 * (uint64_t)GB_TIME_MS_MAX + 1) {
        *offset_ms = (int64_t)effect->info.version - GB_TIME_MS_MAX - 1;
    }
}

static const struct goblin_slice loss_key = {GB_KV_INTERNAL_PREFIX "l",
                                             sizeof(GB_KV_INTERNAL_PREFIX)};

struct gb_effect gb_backup_loss_effect(uint64_t count)
{
    return (struct gb_effect){
        .kind = GB_EFFECT_DELETE, .key = loss_key, .info = {.version = count}};
}

void gb_backup_find_loss(const struct gb_effect *effect, uint64_t *count)
{
    if (effect->kind == GB_EFFECT_DELETE && gb_codec_equal(effect->key, loss_key)) {
        *count = effect->info.version;
    }
}

/* Fills in the length and the checksum of the page that begins at `start`. */
static void seal_page(struct gb_outbuf *out, size_t start)
{
    if (!out->failed) {
        unsigned char *prefix = out->data + start;
        size_t len = out->len - start - GB_BACKUP_PREFIX;
        gb_store_le32(prefix + LENGTH_AT, (uint32_t)len);
        gb_store_le64(prefix + CHECKSUM_AT, checksum(prefix, len));
    }
}

void gb_backup_encode(struct gb_outbuf *out, const struct gb_backup_page *page)
{
    size_t start = out->len;
    gb_codec_put_raw(out, (struct goblin_slice){MAGIC, VERSION_AT});
    gb_codec_put(out, page->from_store ? STORE_FORMAT : GB_CLUSTER_FORMAT, 1);
    /* Leave space for the length and the checksum, which are filled in last. */
    (void)gb_codec_extend(out, GB_BACKUP_PREFIX - LENGTH_AT);
    gb_codec_put(out, page->id, 8);
    gb_codec_put(out, page->number, 8);
    gb_codec_put(out, page->next, 4);
    gb_effect_encode_state(out, &page->state);
    if (page->from_store) {
        gb_codec_put(out, page->unreadable, 8);
    }
    gb_codec_put_raw(out, page->effects);
    seal_page(out, start);
}

void gb_backup_encode_taking(struct gb_outbuf *out, const struct gb_backup_page *page,
                             struct gb_outbuf *effects)
{
    size_t start = out->len;
    gb_backup_encode(out, page);
    gb_codec_join(out, effects);
    seal_page(out, start);
}

int gb_backup_page_length(const unsigned char prefix[GB_BACKUP_PREFIX], size_t *len)
{
    if (memcmp(prefix, MAGIC, VERSION_AT) != 0) {
        return GOBLIN_ENOTSTORE;
    }
    if (prefix[VERSION_AT] != GB_CLUSTER_FORMAT && prefix[VERSION_AT] != STORE_FORMAT) {
        return GOBLIN_EFORMAT;
    }
    *len = GB_BACKUP_PREFIX + (size_t)gb_load_le32(prefix + LENGTH_AT);
    return *len <= GB_BACKUP_PAGE_MAX ? GOBLIN_OK : GOBLIN_ECORRUPT;
}

static bool has_valid_effects(struct gb_inbuf in)
{
    struct gb_effect effect;
    while (gb_effect_next_long(&in, &effect)) {
    }
    return gb_codec_is_done(&in);
}

int gb_backup_decode_next(struct gb_backup_page *page, struct goblin_slice bytes)
{
    const unsigned char *prefix = bytes.data;
    size_t len = 0;
    int rc = bytes.len < GB_BACKUP_PREFIX ? GOBLIN_ECORRUPT : gb_backup_page_length(prefix, &len);
    if (rc < 0 || len != bytes.len) {
        return rc < 0 ? rc : GOBLIN_ECORRUPT;
    }
    struct gb_inbuf in = {.at = prefix + GB_BACKUP_PREFIX, .left = len - GB_BACKUP_PREFIX};
    in.failed = checksum(prefix, in.left) != gb_load_le64(prefix + CHECKSUM_AT);
    struct gb_backup_page decoded = {.id = gb_codec_get(&in, 8)};
    decoded.number = gb_codec_get(&in, 8);
    decoded.next = gb_codec_get_bounded(&in, 4, INT32_MAX);
    gb_effect_decode_state(&in, &decoded.state);
    decoded.from_store = prefix[VERSION_AT] == STORE_FORMAT;
    decoded.unreadable = decoded.from_store ? gb_codec_get(&in, 8) : 0;
    decoded.effects = (struct goblin_slice){in.at, in.left};
    /* The first page has number 0. Every other page continues the same unfinished backup. */
    bool follows = page->id == 0 ? decoded.id != 0 && decoded.number == 0
                                 : page->next != 0 && decoded.id == page->id &&
                                       decoded.from_store == page->from_store &&
                                       decoded.number == page->number + 1;
    if (!follows || !has_valid_effects(in)) {
        return GOBLIN_ECORRUPT;
    }
    *page = decoded;
    return GOBLIN_OK;
}
