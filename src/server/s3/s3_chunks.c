/* Verifies and signs aws-chunked bodies: see s3_chunks.h. */
#include "server/s3/s3_chunks.h"

#include <stdlib.h>

#include "base/bits.h"

#define STREAMING      "STREAMING-" GB_S3_ALGORITHM_NAME "-PAYLOAD"
#define EXTENSION      ";chunk-signature="
#define TRAILER_NAME   "x-amz-trailer-signature"
#define DIGITS_MAX     16u
#define AFTER_DIGITS   (sizeof(EXTENSION) - 1 + GB_S3_HEX_LEN + 2)
#define LAST_CHUNK_MAX 4096u

#define MALFORMED ((struct gb_s3_error){400, "IncompleteBody", "a chunk is malformed or missing"})

bool gb_s3_chunks_detect(struct gb_s3_chunks *chunks, const char *payload)
{
    chunks->has_trailer = strcmp(payload, STREAMING "-TRAILER") == 0;
    return chunks->has_trailer || strcmp(payload, STREAMING) == 0;
}

/* Verifies the client's `signature` of `data`, and overwrites it with the cache's signature. */
static struct gb_s3_error sign_again(struct gb_s3_chunks *chunks, struct gb_http_text data,
                                     char *signature,
                                     bool (*sign)(struct gb_s3_signer *signer, const char *hash))
{
    char hash[GB_S3_HEX_LEN + 1];
    if (!gb_s3_sign_hash(data, hash) || !sign(&chunks->client, hash) || !sign(&chunks->own, hash)) {
        return GB_S3_BUSY;
    }
    if (!gb_s3_sign_equal(chunks->client.signature,
                          (struct gb_http_text){signature, GB_S3_HEX_LEN})) {
        return GB_S3_MISMATCH;
    }
    memcpy(signature, chunks->own.signature, GB_S3_HEX_LEN);
    return GB_S3_OK;
}

/* Verifies the trailer after the last chunk's size line, and signs it again. Clients differ in its
 * line ends and blank lines, but the signature covers the lines ended by LF. */
static struct gb_s3_error process_trailer(struct gb_s3_chunks *chunks, char *bytes, size_t len)
{
    char covered[LAST_CHUNK_MAX];
    char *end = covered;
    char *signature = NULL;
    for (struct gb_http_text rest = {bytes, len}; rest.len > 0;) {
        struct gb_http_text line = gb_s3_sign_split(&rest, '\n');
        if (line.len > 0 && line.at[line.len - 1] == '\r') {
            line.len--;
        }
        if (line.len == 0) {
            continue;
        }
        if (signature != NULL || !chunks->has_trailer) {
            return MALFORMED;
        }
        struct gb_http_text value = line;
        if (gb_http_text_same_name(gb_s3_sign_split(&value, ':'), GB_HTTP_TEXT(TRAILER_NAME)) &&
            value.len == GB_S3_HEX_LEN) {
            signature = bytes + (value.at - bytes);
        } else {
            end = stpcpy(mempcpy(end, line.at, line.len), "\n");
        }
    }
    if (signature == NULL) {
        return chunks->has_trailer ? MALFORMED : GB_S3_OK;
    }
    return sign_again(chunks, (struct gb_http_text){covered, (size_t)(end - covered)}, signature,
                      gb_s3_sign_trailer);
}

static bool ends_line(const char *end)
{
    return end[-2] == '\r' && end[-1] == '\n';
}

struct gb_s3_error gb_s3_chunks_process(struct gb_s3_chunks *chunks, char *bytes, size_t len,
                                        bool ended, size_t *wanted)
{
    /* Read the size line. Until DIGITS_MAX bytes are present, assume the shortest possible line. */
    char digits[DIGITS_MAX + 1] = "";
    if (len >= DIGITS_MAX) {
        memcpy(digits, bytes, DIGITS_MAX);
    }
    size_t count = strspn(digits, "0123456789abcdefABCDEF");
    size_t line_len = *wanted = count + AFTER_DIGITS;
    if (len < line_len) {
        return ended ? MALFORMED : GB_S3_OK;
    }
    if (count == 0 || memcmp(bytes + count, EXTENSION, strlen(EXTENSION)) != 0 ||
        !ends_line(bytes + line_len)) {
        return MALFORMED;
    }
    uint64_t size = strtoull(digits, NULL, 16);
    if (size > GB_S3_CHUNK_MAX) {
        return (struct gb_s3_error){400, "InvalidChunkSizeError",
                                    "a signed chunk is at most 1 MiB"};
    }
    /* The last chunk has no stated length: with its trailer, it runs to the end of the body. */
    *wanted = size > 0 ? line_len + size + 2 : LAST_CHUNK_MAX;
    if (len < *wanted && !ended) {
        return GB_S3_OK;
    }
    if (ended != (size == 0) || (size > 0 && !ends_line(bytes + len))) {
        return MALFORMED;
    }
    *wanted = len;
    struct gb_s3_error error = sign_again(chunks, (struct gb_http_text){bytes + line_len, size},
                                          bytes + count + strlen(EXTENSION), gb_s3_sign_chunk);
    if (error.status != 0 || size > 0) {
        return error;
    }
    return process_trailer(chunks, bytes + line_len, len - line_len);
}
