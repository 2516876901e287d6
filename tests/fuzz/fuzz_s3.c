/* Fuzz: S3's parsers. The first byte chooses a request (a target, then header lines), signed
 * chunks, a batch delete, a credentials file, a form (its type, then its body) or a host name. */
#include <stdlib.h>

#include "fuzz/fuzz.h"
#include "lib/memfile.h"
#include "server/s3/s3_chunks.h"
#include "server/s3/s3_form.h"
#include "server/s3/s3_host.h"

#define NOW_S 1767225600 /* 20260101T000000Z */

static struct gb_s3_keys *load_keys(struct gb_http_text text)
{
    struct gb_s3_keys *keys = NULL;
    struct goblin_error error = {.text = ""};
    struct gb_memfile file;
    gb_memfile_open(&file, text.at, text.len);
    /* NOLINTBEGIN(concurrency-mt-unsafe): there is one thread */
    GB_ASSERT(unsetenv("AWS_ACCESS_KEY_ID") == 0 && unsetenv("AWS_SECRET_ACCESS_KEY") == 0);
    GB_ASSERT(setenv("AWS_SHARED_CREDENTIALS_FILE", file.path, 1) == 0);
    /* NOLINTEND(concurrency-mt-unsafe) */
    GB_ASSERT(gb_s3_keys_load(&keys, &error) >= 0 || error.text[0] != '\0');
    gb_memfile_close(&file);
    return keys;
}

/* What the cache signs, it must also accept. */
static void check_round_trip(const struct gb_s3_keys *keys, const struct gb_s3_target *target)
{
    struct gb_s3_client client = {.key = gb_s3_keys_find(keys, GB_HTTP_TEXT("id"), NULL),
                                  .region = "r"};
    const struct gb_s3_message message = {.method = "GET",
                                          .path = target->path,
                                          .query = target->query,
                                          .lines = GB_HTTP_TEXT(""),
                                          .payload = GB_HTTP_TEXT(GB_S3_EMPTY_HASH)};
    char *lines = gb_s3_auth_sign(&client, message, GB_HTTP_TEXT("h"), NOW_S, &client.signer);
    struct gb_s3_target again;
    GB_ASSERT(lines != NULL && gb_s3_target_parse(&again, "", target->path, target->query) == 0);
    const struct gb_s3_request request = {"GET", &again, gb_http_text_of(lines), NOW_S};
    GB_ASSERT(gb_s3_auth_verify(&client, keys, &request).status == 0 && client.key != NULL);
    free(again.memory);
    free(lines);
}

static void check_request(struct gb_http_text lines)
{
    struct gb_http_text query = gb_s3_sign_split(&lines, '\n');
    const struct gb_http_text path = gb_s3_sign_split(&query, '?');
    struct gb_s3_target target;
    if (gb_s3_target_parse(&target, path.len % 2 == 0 ? "" : "bucket", path, query) < 0) {
        return;
    }
    struct gb_s3_keys *keys =
        load_keys(GB_HTTP_TEXT("[a]\naws_access_key_id=id\naws_secret_access_key=s"));
    struct gb_s3_client client;
    const struct gb_s3_request request = {"GET", &target, lines, NOW_S};
    GB_ASSERT(gb_s3_auth_verify(&client, keys, &request).status == 0 || client.key == NULL);
    check_round_trip(keys, &target);
    gb_s3_keys_unref(keys);
    free(target.memory);
}

static void check_chunks(struct gb_http_text text)
{
    struct gb_s3_chunks chunks = {.has_trailer = true};
    size_t len = 0;
    for (bool ended = false;;) {
        char *bytes = malloc(gb_max(len, 1));
        size_t wanted = 0;
        GB_ASSERT(bytes != NULL);
        int status =
            gb_s3_chunks_process(&chunks, memcpy(bytes, text.at, len), len, ended, &wanted).status;
        free(bytes);
        if (status != 0 || ended) {
            GB_ASSERT(status != 0 || wanted == len);
            return;
        }
        GB_ASSERT(wanted >= len && wanted < GB_S3_CHUNK_MAX + 128);
        if (wanted == len) {
            text = (struct gb_http_text){text.at + len, text.len - len};
        }
        ended = wanted > len && len == text.len;
        len = wanted == len ? 0 : gb_min(wanted, text.len);
    }
}

static void count_key(void *count, struct gb_http_text key)
{
    GB_ASSERT(key.len <= GB_S3_OBJECT_KEY_MAX);
    ++*(unsigned *)count;
}

static void check_form(struct gb_http_text body)
{
    const struct gb_http_text type = gb_s3_sign_split(&body, '\n');
    char key[GB_S3_OBJECT_KEY_MAX];
    GB_ASSERT(gb_s3_form_key(type, body, key) <= sizeof(key));
}

static void check_host(struct gb_http_text host)
{
    static const char *const names[] = {"cache.example", "s3.localhost"};
    char bucket[GB_S3_BUCKET_MAX + 1];
    const enum gb_s3_host kind = gb_s3_host_parse((struct gb_s3_domains){names, 2}, host, bucket);
    GB_ASSERT((kind == GB_S3_HOST_BUCKET) == (bucket[0] != '\0'));
    GB_ASSERT(strpbrk(bucket, "/%+?") == NULL && bucket[0] != '.');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct gb_http_text text = {(const char *)data + 1, size - 1};
    unsigned count = 0;
    switch (data[0] % 6) {
    case 0:
        check_request(text);
        break;
    case 1:
        check_chunks(text);
        break;
    case 2:
        GB_ASSERT(!gb_s3_batch_parse(text, count_key, &count) || count > 0);
        break;
    case 3:
        gb_s3_keys_unref(load_keys(text));
        break;
    case 4:
        check_form(text);
        break;
    default:
        check_host(text);
        break;
    }
    return 0;
}
