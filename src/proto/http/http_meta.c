/* Encodes and decodes the metadata that HTTP stores with a value. See http_meta.h. */
#include "proto/http/http_meta.h"

#include "base/bits.h"
#include "base/macros.h"

#define HEADER_BYTES       2u
#define ENTRY_HEADER_BYTES 3u

static const struct {
    enum gb_http_meta_kind kind;
    struct gb_http_text name;
} header_kinds[] = {
    {GB_HTTP_META_CONTENT_TYPE, {"Content-Type", 12}},
    {GB_HTTP_META_CONTENT_ENCODING, {"Content-Encoding", 16}},
    {GB_HTTP_META_CONTENT_LANGUAGE, {"Content-Language", 16}},
    {GB_HTTP_META_CONTENT_DISPOSITION, {"Content-Disposition", 19}},
    {GB_HTTP_META_CACHE_CONTROL, {"Cache-Control", 13}},
    {GB_HTTP_META_VARY, {"Vary", 4}},
};

/* Appends bytes, or sets writer->full if they do not fit. */
static void append_bytes(struct gb_http_meta_writer *writer, const void *bytes, size_t len)
{
    if (writer->full || len > writer->size - writer->len) {
        writer->full = true;
        return;
    }
    if (len > 0) {
        memcpy(writer->out + writer->len, bytes, len);
    }
    writer->len += len;
}

static void append_entry_header(struct gb_http_meta_writer *writer, enum gb_http_meta_kind kind,
                                size_t len)
{
    unsigned char header[ENTRY_HEADER_BYTES] = {(unsigned char)kind};
    if (len > UINT16_MAX) {
        writer->full = true;
        return;
    }
    gb_store_le16(header + 1, (uint16_t)len);
    append_bytes(writer, header, sizeof(header));
}

void gb_http_meta_begin(struct gb_http_meta_writer *writer, unsigned char *out, size_t size)
{
    static const unsigned char header[HEADER_BYTES] = {GB_HTTP_META_MAGIC, GB_HTTP_META_VERSION};
    *writer = (struct gb_http_meta_writer){.size = size};
    writer->out = out;
    append_bytes(writer, header, sizeof(header));
}

void gb_http_meta_modified(struct gb_http_meta_writer *writer, int64_t modified_ms)
{
    unsigned char bytes[8];
    gb_store_le64(bytes, (uint64_t)modified_ms);
    append_entry_header(writer, GB_HTTP_META_MODIFIED, sizeof(bytes));
    append_bytes(writer, bytes, sizeof(bytes));
}

void gb_http_meta_begin_copy(struct gb_http_meta_writer *writer, void *out, size_t size,
                             struct gb_http_text from)
{
    gb_http_meta_begin(writer, out, size);
    writer->full = writer->full || from.len > size;
    if (!writer->full && from.len > 0) {
        memcpy(out, from.at, from.len);
        writer->len = from.len;
    }
}

void gb_http_meta_entry(struct gb_http_meta_writer *writer, enum gb_http_meta_kind kind,
                        struct gb_http_text value)
{
    append_entry_header(writer, kind, value.len);
    append_bytes(writer, value.at, value.len);
}

void gb_http_meta_extend(struct gb_http_meta_writer *writer, size_t at, struct gb_http_text more)
{
    append_bytes(writer, more.at, more.len);
    writer->full = writer->full || writer->len - at - ENTRY_HEADER_BYTES > UINT16_MAX;
    if (!writer->full) {
        gb_store_le16(writer->out + at + 1, (uint16_t)(writer->len - at - ENTRY_HEADER_BYTES));
    }
}

bool gb_http_meta_may_store(struct gb_http_text name)
{
    /* Those that end in a hyphen are prefixes. */
    static const char *const reserved[] = {"Accept-Ranges",
                                           "Access-Control-",
                                           "Age",
                                           "Authorization",
                                           "Cache-Status",
                                           "Connection",
                                           "Content-Length",
                                           "Content-Range",
                                           "Cookie",
                                           "Date",
                                           "ETag",
                                           "Expires",
                                           "Goblin-",
                                           "Keep-Alive",
                                           "Last-Modified",
                                           "Proxy-",
                                           "Server",
                                           "Set-Cookie",
                                           "TE",
                                           "Trailer",
                                           "Transfer-Encoding",
                                           "Upgrade",
                                           "Vary",
                                           "X-Content-Type-Options"};
    for (size_t i = 0; i < GB_ARRAY_LEN(reserved); i++) {
        const struct gb_http_text other = gb_http_text_of(reserved[i]);
        size_t len = other.at[other.len - 1] == '-' ? gb_min(name.len, other.len) : name.len;
        if (gb_http_text_same_name((struct gb_http_text){name.at, len}, other)) {
            return false;
        }
    }
    /* An asterisk is valid in a name, but would be meant as a pattern. */
    return name.len > 0 && name.len <= UINT8_MAX && gb_http_text_is_token(name) &&
           memchr(name.at, '*', name.len) == NULL;
}

/* Returns whether a header of this name is stored as a GB_HTTP_META_NAMED entry. */
static bool is_stored_by_name(struct gb_http_text name, struct gb_http_meta_names more)
{
    for (size_t i = 0; i < more.count; i++) {
        if (gb_http_text_same_name(name, gb_http_text_of(more.items[i]))) {
            return true;
        }
    }
    const struct gb_http_text prefix = GB_HTTP_TEXT("x-meta-");
    if (gb_http_text_same_name(name, GB_HTTP_TEXT("Content-Security-Policy"))) {
        return true;
    }
    return name.len > prefix.len && name.len <= UINT8_MAX && gb_http_text_is_token(name) &&
           gb_http_text_same_name((struct gb_http_text){name.at, prefix.len}, prefix);
}

bool gb_http_meta_field(struct gb_http_meta_writer *writer, struct gb_http_text name,
                        struct gb_http_text value)
{
    return gb_http_meta_field_with(writer, name, value, (struct gb_http_meta_names){});
}

bool gb_http_meta_field_with(struct gb_http_meta_writer *writer, struct gb_http_text name,
                             struct gb_http_text value, struct gb_http_meta_names more)
{
    /* Vary is excluded: that kind belongs to the marker that lists an origin's variants. */
    for (size_t i = 0; i < GB_ARRAY_LEN(header_kinds); i++) {
        if (header_kinds[i].kind != GB_HTTP_META_VARY &&
            gb_http_text_same_name(name, header_kinds[i].name)) {
            append_entry_header(writer, header_kinds[i].kind, value.len);
            append_bytes(writer, value.at, value.len);
            return true;
        }
    }
    if (!is_stored_by_name(name, more)) {
        return false;
    }
    const unsigned char name_len = (unsigned char)name.len;
    append_entry_header(writer, GB_HTTP_META_NAMED, 1 + name.len + value.len);
    append_bytes(writer, &name_len, 1);
    append_bytes(writer, name.at, name.len);
    append_bytes(writer, value.at, value.len);
    return true;
}

struct gb_http_text gb_http_meta_entries(const void *meta, size_t len)
{
    const unsigned char *bytes = meta;
    if (len < HEADER_BYTES || bytes[0] != GB_HTTP_META_MAGIC || bytes[1] != GB_HTTP_META_VERSION) {
        return (struct gb_http_text){NULL, 0};
    }
    return (struct gb_http_text){(const char *)bytes + HEADER_BYTES, len - HEADER_BYTES};
}

/* Returns whether a stored value is safe to send as a header. A control character, such as CR or
 * LF, could end the field early. */
static bool is_safe_value(struct gb_http_text value)
{
    for (size_t i = 0; i < value.len; i++) {
        unsigned char c = (unsigned char)value.at[i];
        if ((c < ' ' && c != '\t') || c == 0x7f) {
            return false;
        }
    }
    return true;
}

/* Sets the name and value of an entry, whose kind is already set, from its bytes. Returns false if
 * HTTP does not use that kind or the bytes are invalid. */
static bool decode_entry(struct gb_http_meta_entry *entry, struct gb_http_text bytes,
                         struct gb_http_meta_names more)
{
    entry->name = (struct gb_http_text){NULL, 0};
    entry->value = bytes;
    if (entry->kind == GB_HTTP_META_MODIFIED) {
        return bytes.len == 8;
    }
    if (entry->kind == GB_HTTP_META_ORIGIN || entry->kind == GB_HTTP_META_VARIANT ||
        (entry->kind >= GB_HTTP_META_RESPONSE && entry->kind <= GB_HTTP_META_REQUESTER)) {
        return true;
    }
    if (entry->kind == GB_HTTP_META_ETAG) {
        return is_safe_value(bytes);
    }
    if (entry->kind == GB_HTTP_META_NAMED) {
        size_t name_len = bytes.len == 0 ? 0 : (unsigned char)bytes.at[0];
        if (bytes.len == 0 || bytes.len - 1 < name_len) {
            return false;
        }
        entry->name = (struct gb_http_text){bytes.at + 1, name_len};
        entry->value = (struct gb_http_text){bytes.at + 1 + name_len, bytes.len - 1 - name_len};
        return is_stored_by_name(entry->name, more) && is_safe_value(entry->value);
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(header_kinds); i++) {
        if (header_kinds[i].kind == entry->kind) {
            entry->name = header_kinds[i].name;
            return is_safe_value(entry->value);
        }
    }
    return false;
}

bool gb_http_meta_next(struct gb_http_text *rest, struct gb_http_meta_entry *entry)
{
    return gb_http_meta_next_with(rest, entry, (struct gb_http_meta_names){});
}

bool gb_http_meta_next_with(struct gb_http_text *rest, struct gb_http_meta_entry *entry,
                            struct gb_http_meta_names more)
{
    while (rest->len >= ENTRY_HEADER_BYTES) {
        size_t len = gb_load_le16(rest->at + 1);
        entry->kind = (enum gb_http_meta_kind)(unsigned char)rest->at[0];
        if (len > rest->len - ENTRY_HEADER_BYTES) {
            break;
        }
        const struct gb_http_text bytes = {rest->at + ENTRY_HEADER_BYTES, len};
        *rest = (struct gb_http_text){bytes.at + len, rest->len - ENTRY_HEADER_BYTES - len};
        if (decode_entry(entry, bytes, more)) {
            return true;
        }
    }
    rest->len = 0;
    return false;
}

int64_t gb_http_meta_modified_ms(const void *meta, size_t len)
{
    struct gb_http_text rest = gb_http_meta_entries(meta, len);
    struct gb_http_meta_entry entry;
    while (gb_http_meta_next(&rest, &entry)) {
        if (entry.kind == GB_HTTP_META_MODIFIED) {
            int64_t modified_ms = (int64_t)gb_load_le64(entry.value.at);
            return modified_ms < 0 ? -1 : modified_ms;
        }
    }
    return -1;
}
