/* memcached's command line: each line of the input is one word. */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cli/memcached/memcached.h"

#define WORDS_MOST 64

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_warning(const char *text)
{
    GB_ASSERT(text[0] != '\0');
}

static void check_accepted(const struct gb_memcached_settings *settings)
{
    GB_ASSERT(settings->memory_bytes >= 16 * GB_MIB && settings->memory_bytes <= 1024 * GB_GIB);
    GB_ASSERT(settings->item_bytes >= GB_KIB && settings->item_bytes <= GB_GIB);
    GB_ASSERT(settings->connections > 0 && settings->iteration_commands > 0 &&
              settings->backlog > 0);
    GB_ASSERT(settings->store_bytes >= settings->store_count * GB_MEMCACHED_STORE_MIN_BYTES);
    GB_ASSERT(!settings->sasl ||
              (settings->auth_file != NULL && settings->binding == GB_MEMCACHE_BINARY));
    GB_ASSERT(settings->tls == (settings->tls_options.certificate_count == 1));
    for (unsigned i = 0; i < settings->listen_count; i++) {
        GB_ASSERT(strchr(settings->listen[i].address, ':') != NULL);
        GB_ASSERT(settings->listen[i].tls != GB_MEMCACHED_TLS_MUTUAL ||
                  (settings->tls && settings->tls_options.clients == GB_TLS_CLIENTS_REQUIRED));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = calloc(1, size + 1);
    GB_ASSERT(text != NULL);
    if (size > 0) {
        memcpy(text, data, size);
    }
    char name[] = "memcached";
    char *words[WORDS_MOST + 1] = {name};
    int count = 1;
    for (char *rest = text; rest != NULL && count < WORDS_MOST;) {
        words[count++] = strsep(&rest, "\n");
    }
    struct gb_memcached_settings settings;
    struct goblin_error error = {};
    if (gb_memcached_parse(&settings, count, words, check_warning, &error) < 0) {
        GB_ASSERT(error.text[0] != '\0' && settings.exit_code > 0);
    } else if (!settings.help && !settings.version && !settings.license) {
        check_accepted(&settings);
    }
    gb_memcached_free(&settings);
    free(text);
    return 0;
}
