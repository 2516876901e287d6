/* What `stats` and `ls` read from a server: the input is the metrics, and a page of keys. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cli/access/remote.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int visit(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    GB_ASSERT(key.len > 0 && key.len <= GOBLIN_KEY_MAX && info != NULL);
    *(size_t *)arg += key.len;
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = calloc(1, size + 1);
    GB_ASSERT(text != NULL);
    if (size > 0) {
        memcpy(text, data, size);
    }
    struct goblin_stats stats = {};
    GB_ASSERT(gb_remote_parse_metrics(text, &stats) || stats.objects == 0);

    size_t key_bytes = 0;
    struct gb_remote_list list = {.visit = visit, .arg = &key_bytes};
    int more = gb_remote_parse_page(&list, text);
    GB_ASSERT(more == 0 || more == 1 || more == -EPROTO);
    GB_ASSERT((more == 1) == (list.after_len > 0) && list.after_len <= GOBLIN_KEY_MAX);
    GB_ASSERT(key_bytes <= size);
    free(text);
    return 0;
}
