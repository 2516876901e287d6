/* Writes and reads the metadata of objects that are written through gRPC: see kv_meta.h. */
#include "proto/kv/kv_meta.h"

#include <string.h>

#include "base/bits.h"

/* The metadata starts with a magic byte and a version. Each entry starts with a u8 kind and a u16
 * length. */
#define PREAMBLE     2u
#define ENTRY_HEADER 3u

static void add_entry(struct gb_http_meta_writer *writer, enum gb_http_meta_kind kind,
                      const void *data, size_t len)
{
    gb_http_meta_entry(writer, kind, (struct gb_http_text){len > 0 ? data : "", len});
}

static void add_u64(struct gb_http_meta_writer *writer, enum gb_http_meta_kind kind, uint64_t value)
{
    unsigned char bytes[8];
    gb_store_le64(bytes, value);
    add_entry(writer, kind, bytes, sizeof(bytes));
}

void gb_kv_meta_add_number(struct gb_http_meta_writer *writer, uint64_t number)
{
    add_u64(writer, GB_HTTP_META_USER_NUMBER, number);
}

void gb_kv_meta_add_text(struct gb_http_meta_writer *writer, struct goblin_slice text)
{
    add_entry(writer, GB_HTTP_META_USER_TEXT, text.data, text.len);
}

size_t gb_kv_meta_stamp(unsigned char out[GOBLIN_META_MAX], struct goblin_slice user,
                        int64_t now_ms, uint64_t ttl_ms)
{
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, out, GOBLIN_META_MAX);
    gb_http_meta_modified(&writer, now_ms);
    if (ttl_ms > 0) {
        add_u64(&writer, GB_HTTP_META_TTL, ttl_ms);
    }
    if (user.len <= PREAMBLE || user.len > GB_KV_META_USER_MAX) {
        return writer.len;
    }
    memcpy(out + writer.len, (const unsigned char *)user.data + PREAMBLE, user.len - PREAMBLE);
    return writer.len + user.len - PREAMBLE;
}

/* Reads the entry at *at into `value` and advances *at. Returns the entry's kind, or 0 at the end
 * or if the metadata is malformed. */
static unsigned next_entry(struct goblin_slice meta, size_t *at, struct goblin_slice *value)
{
    const unsigned char *bytes = meta.data;
    if (meta.len < PREAMBLE || bytes[0] != GB_HTTP_META_MAGIC || bytes[1] != GB_HTTP_META_VERSION) {
        return 0;
    }
    size_t start = gb_max(*at, PREAMBLE);
    if (meta.len - start < ENTRY_HEADER) {
        return 0;
    }
    size_t len = bytes[start + 1] | (size_t)bytes[start + 2] << 8;
    if (meta.len - start - ENTRY_HEADER < len) {
        return 0;
    }
    *value = (struct goblin_slice){bytes + start + ENTRY_HEADER, len};
    *at = start + ENTRY_HEADER + len;
    return bytes[start];
}

uint64_t gb_kv_meta_ttl_ms(struct goblin_slice meta)
{
    size_t at = 0;
    struct goblin_slice value;
    for (unsigned kind = 0; (kind = next_entry(meta, &at, &value)) != 0;) {
        if (kind == GB_HTTP_META_TTL && value.len == 8) {
            return gb_load_le64(value.data);
        }
    }
    return 0;
}

bool gb_kv_meta_next(struct goblin_slice meta, size_t *at, struct gb_kv_meta_item *item)
{
    struct goblin_slice value;
    for (unsigned kind = 0; (kind = next_entry(meta, at, &value)) != 0;) {
        if (kind == GB_HTTP_META_USER_TEXT) {
            *item = (struct gb_kv_meta_item){.is_text = true, .text = value};
            return true;
        }
        if (kind == GB_HTTP_META_USER_NUMBER && value.len == 8) {
            *item = (struct gb_kv_meta_item){.number = gb_load_le64(value.data)};
            return true;
        }
    }
    return false;
}
