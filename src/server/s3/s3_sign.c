/* Computes AWS Signature Version 4: see s3_sign.h. */
#include "server/s3/s3_sign.h"

#include <stdio.h>
#include <time.h>

#include <gnutls/crypto.h>

#include "base/assert.h"
#include "base/bits.h"
#include "proto/cache/origin_head.h"
#include "server/s3/s3_keys.h"

#define DIGEST_BYTES (GB_S3_HEX_LEN / 2)

struct gb_http_text gb_s3_sign_split(struct gb_http_text *rest, char separator)
{
    struct gb_http_text part = *rest;
    const char *end = rest->len > 0 ? memchr(rest->at, separator, rest->len) : NULL;
    rest->len = 0;
    if (end != NULL) {
        *rest = (struct gb_http_text){end + 1, part.len - (size_t)(end + 1 - part.at)};
        part.len = (size_t)(end - part.at);
    }
    return part;
}

bool gb_s3_sign_is_amz(struct gb_http_text name)
{
    const struct gb_http_text prefix = GB_HTTP_TEXT("x-amz-");
    return gb_http_text_same_name((struct gb_http_text){name.at, gb_min(name.len, prefix.len)},
                                  prefix);
}

bool gb_s3_sign_equal(const char *secret, struct gb_http_text given)
{
    return strlen(secret) == given.len &&
           (given.len == 0 || gnutls_memcmp(secret, given.at, given.len) == 0);
}

static void write_hex(const unsigned char digest[DIGEST_BYTES], char *hex)
{
    for (size_t i = 0; i < DIGEST_BYTES; i++) {
        *hex++ = "0123456789abcdef"[digest[i] >> 4];
        *hex++ = "0123456789abcdef"[digest[i] & 15];
    }
    *hex = '\0';
}

bool gb_s3_sign_hash(struct gb_http_text data, char hex[GB_S3_HEX_LEN + 1])
{
    unsigned char digest[DIGEST_BYTES] = {};
    int rc = gnutls_hash_fast(GNUTLS_DIG_SHA256, data.at, data.len, digest);
    write_hex(digest, hex);
    return rc == 0;
}

bool gb_s3_sign_init(struct gb_s3_signer *signer, const char *secret, int64_t time_s,
                     const char *region)
{
    GB_DEV_ASSERT(strlen(secret) <= GB_S3_KEY_TEXT_MAX);
    const time_t time = (time_t)time_s;
    struct tm utc;
    char key[sizeof("AWS4") + GB_S3_KEY_TEXT_MAX];
    if (gmtime_r(&time, &utc) == NULL ||
        strftime(signer->date, sizeof(signer->date), "%Y%m%dT%H%M%SZ", &utc) == 0) {
        return false;
    }
    (void)snprintf(signer->scope, sizeof(signer->scope), "%.8s/%s/s3/aws4_request", signer->date,
                   region);
    (void)snprintf(key, sizeof(key), "AWS4%s", secret);
    /* The signing key is a chain of HMACs, one for each part of the scope. */
    size_t key_len = strlen(key);
    bool good = true;
    for (struct gb_http_text rest = gb_http_text_of(signer->scope); good && rest.len > 0;) {
        const struct gb_http_text part = gb_s3_sign_split(&rest, '/');
        good =
            gnutls_hmac_fast(GNUTLS_MAC_SHA256, key, key_len, part.at, part.len, signer->key) == 0;
        memcpy(key, signer->key, DIGEST_BYTES);
        key_len = DIGEST_BYTES;
    }
    explicit_bzero(key, sizeof(key));
    return good;
}

/* Builds the "string to sign" and sets signer->signature to its HMAC. `kind` is the suffix of the
 * algorithm's name, and `previous` the signature that a chunk or trailer is chained to. */
static bool sign(struct gb_s3_signer *signer, const char *kind, const char *previous,
                 const char *between, const char *hash)
{
    char text[512];
    unsigned char digest[DIGEST_BYTES] = {};
    (void)snprintf(text, sizeof(text), GB_S3_ALGORITHM_NAME "%s\n%s\n%s\n%s%s%s", kind,
                   signer->date, signer->scope, previous, between, hash);
    int rc =
        gnutls_hmac_fast(GNUTLS_MAC_SHA256, signer->key, DIGEST_BYTES, text, strlen(text), digest);
    write_hex(digest, signer->signature);
    return rc == 0;
}

bool gb_s3_sign_chunk(struct gb_s3_signer *signer, const char *data_hash)
{
    return sign(signer, "-PAYLOAD", signer->signature, "\n" GB_S3_EMPTY_HASH "\n", data_hash);
}

bool gb_s3_sign_trailer(struct gb_s3_signer *signer, const char *lines_hash)
{
    return sign(signer, "-TRAILER", signer->signature, "\n", lines_hash);
}

/* Adds `before` and then `text` to the hash. */
static void feed(gnutls_hash_hd_t hash, const char *before, struct gb_http_text text)
{
    (void)gnutls_hash(hash, before, strlen(before));
    (void)gnutls_hash(hash, text.at, text.len);
}

/* Hashes one canonical header. Its values are joined by commas, and each sequence of blanks becomes
 * one space. */
static void feed_header(gnutls_hash_hd_t hash, struct gb_http_text name, struct gb_http_text lines)
{
    struct gb_http_text other;
    struct gb_http_text value;
    const char *separator = "";
    feed(hash, "\n", name);
    feed(hash, "", GB_HTTP_TEXT(":"));
    while (gb_origin_head_next(&lines, &other, &value)) {
        for (bool more = gb_http_text_same_name(name, other); more; more = value.len > 0) {
            size_t len = 0;
            while (len < value.len && value.at[len] != ' ' && value.at[len] != '\t') {
                len++;
            }
            feed(hash, separator, (struct gb_http_text){value.at, len});
            value = gb_http_text_trim((struct gb_http_text){value.at + len, value.len - len});
            separator = value.len > 0 ? " " : ",";
        }
    }
}

/* Hashes the path, with each raw `+` spelled as message->plus prescribes. */
static void feed_path(gnutls_hash_hd_t hash, const struct gb_s3_message *message)
{
    struct gb_http_text rest = message->path;
    for (const char *before = "\n"; before != NULL;) {
        const bool more = gb_s3_target_has_plus(rest);
        feed(hash, before, gb_s3_sign_split(&rest, '+'));
        before = more ? gb_s3_target_plus(message->plus) : NULL;
    }
}

bool gb_s3_sign_request(struct gb_s3_signer *signer, const struct gb_s3_message *message)
{
    gnutls_hash_hd_t hash = NULL;
    unsigned char digest[DIGEST_BYTES];
    char hex[GB_S3_HEX_LEN + 1];
    if (gnutls_hash_init(&hash, GNUTLS_DIG_SHA256) != 0) {
        return false;
    }
    /* Hash the "canonical request" piece by piece, without building it in memory. */
    feed(hash, "", gb_http_text_of(message->method));
    feed_path(hash, message);
    feed(hash, "\n", message->query);
    for (struct gb_http_text rest = message->names; rest.len > 0;) {
        feed_header(hash, gb_s3_sign_split(&rest, ';'), message->lines);
    }
    feed(hash, "\n\n", message->names);
    feed(hash, "\n", message->payload);
    gnutls_hash_deinit(hash, digest);
    write_hex(digest, hex);
    return sign(signer, "", "", "", hex);
}
