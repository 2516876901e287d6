/*
 * Computes variants, and the keys of the objects that are stored with a response. See
 * origin_keys.h.
 */
#include "server/origin/origin_keys.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <gnutls/crypto.h>

#include "base/bits.h"
#include "server/origin/origin_internal.h"

#define MARK              "\n#"
#define DIGEST_BYTES      32u
/* Release 0.1 hashed the variants of a key into this many keys. */
#define OLD_VARIANT_SLOTS 64u

bool gb_origin_select_variant(struct gb_http_text vary, struct gb_http_text lines, bool old,
                              struct gb_origin_variant *out)
{
    char text[GB_ORIGIN_HEAD_MAX + GB_ORIGIN_VARY_MAX];
    int64_t len;
    if (old) {
        len = gb_origin_head_variant(vary, lines, out->bytes, sizeof(out->bytes));
    } else {
        len = gb_origin_head_variant(vary, lines, text, sizeof(text));
    }
    bool selected =
        len > 0 && (old || gnutls_hash_fast(GNUTLS_DIG_SHA256, text, (size_t)len, out->bytes) == 0);
    if (!selected) {
        out->len = 0;
        return false;
    }
    out->len = old ? (size_t)len : DIGEST_BYTES;
    return true;
}

bool gb_origin_digest(const struct gb_http_text *texts, size_t count, struct gb_origin_variant *out)
{
    gnutls_hash_hd_t hash = NULL;
    out->len = 0;
    if (gnutls_hash_init(&hash, GNUTLS_DIG_SHA256) != 0) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        unsigned char len[8];
        gb_store_le64(len, texts[i].len);
        (void)gnutls_hash(hash, len, sizeof(len));
        (void)gnutls_hash(hash, texts[i].len > 0 ? texts[i].at : "", texts[i].len);
    }
    gnutls_hash_deinit(hash, out->bytes);
    out->len = DIGEST_BYTES;
    return true;
}

size_t gb_origin_variant_key(unsigned char *key, size_t len, const void *id)
{
    return len + (size_t)snprintf((char *)key + len, GB_ORIGIN_SUFFIX_MAX, MARK "%016" PRIx64,
                                  gb_load_le64(id));
}

size_t gb_origin_old_variant_key(unsigned char *key, size_t len,
                                 const struct gb_origin_variant *variant)
{
    uint64_t hash = gb_origin_hash((struct goblin_slice){key, len}) ^
                    gb_origin_hash((struct goblin_slice){variant->bytes, variant->len});
    return len + (size_t)snprintf((char *)key + len, GB_ORIGIN_SUFFIX_MAX, MARK "%u",
                                  (unsigned)(hash % OLD_VARIANT_SLOTS));
}

size_t gb_origin_grant_key(unsigned char *key, size_t len, const void *reader)
{
    return len + (size_t)snprintf((char *)key + len, GB_ORIGIN_SUFFIX_MAX, MARK "g%016" PRIx64,
                                  gb_load_le64(reader));
}

size_t gb_origin_head_key(unsigned char *key, size_t len)
{
    return len + (size_t)snprintf((char *)key + len, sizeof(MARK "h"), MARK "h");
}

struct goblin_slice gb_origin_page_key(char key[GB_ORIGIN_PAGE_KEY_MAX],
                                       const struct gb_origin_record *record, uint64_t page)
{
    int len =
        snprintf(key, GB_ORIGIN_PAGE_KEY_MAX, MARK "p%016" PRIx64 "%" PRIx64, record->id, page);
    return (struct goblin_slice){key, (size_t)len};
}

bool gb_origin_is_internal_key(struct goblin_slice key)
{
    return memmem(key.data, key.len, MARK, sizeof(MARK) - 1) != NULL;
}
