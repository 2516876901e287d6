/* Fuzz: an accepted head has only clean headers, and a chunked body ends after a blank line. */
#include <stdlib.h>

#include "fuzz/fuzz.h"
#include "server/http/message/http_parse.h"

static void check_header(const struct gb_http_header *header)
{
    const struct gb_http_text value = header->value;
    GB_ASSERT(gb_http_text_is_token(header->name) && header->name.at[header->name.len] == ':');
    GB_ASSERT(gb_http_text_trim(value).len == value.len);
    for (size_t i = 0; i < value.len; i++) {
        GB_ASSERT(value.at[i] == '\t' ||
                  ((unsigned char)value.at[i] >= ' ' && value.at[i] != 0x7f));
    }
    const char *start = header->name.at + header->name.len + 1;
    const struct gb_http_text line = {start, (size_t)((char *)rawmemchr(start, '\r') - start)};
    GB_ASSERT(gb_http_text_equal(gb_http_text_trim(line), value));
}

static void check_chunks(struct gb_http_text text)
{
    struct gb_http_chunks *chunks = gb_http_parse_chunks_create();
    size_t at = 0;
    GB_ASSERT(chunks != NULL);
    while (at < text.len && !gb_http_parse_chunks_ended(chunks)) {
        ssize_t skipped =
            gb_http_parse_chunks_skip(chunks, (struct gb_http_text){text.at + at, text.len - at});
        if (skipped < 0) {
            break;
        }
        GB_ASSERT(at == 0 || text.at[at] == '\r');
        at += (size_t)skipped;
        size_t len = gb_min(gb_http_parse_chunks_left(chunks), text.len - at);
        gb_http_parse_chunks_consume(chunks, (struct gb_http_text){text.at + at, len});
        at += len;
    }
    GB_ASSERT(!gb_http_parse_chunks_ended(chunks) ||
              (at > 4 && memcmp(text.at + at - 4, "\r\n\r\n", 4) == 0));
    free(chunks);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data;
    size_t len = size > 0 ? gb_http_parse_head_len((struct gb_http_text){text, size}, 0) : 0;
    struct gb_http_head *head = NULL;
    if (len == 0) {
        return 0;
    }
    if (gb_http_parse_head(&head, (struct gb_http_text){text, len}) == 0) {
        GB_ASSERT(gb_http_parse_is_plausible((struct gb_http_text){text, len}));
        for (size_t i = 0; i < head->count; i++) {
            check_header(&head->headers[i]);
        }
        free(head);
    }
    check_chunks((struct gb_http_text){text + len, size - len});
    return 0;
}
