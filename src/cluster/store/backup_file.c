/* Feeds a backup file through the backup parser into a node's data store: see backup_file.h. */
#include "cluster/store/backup_file.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "backup/restore.h"
#include "base/explain.h"

struct restore {
    struct gb_backup_parser parser;
    struct gb_data *data;
};

/* Called by the parser for each effect. Rejects an object that a cluster cannot hold, and applies
 * the others unless the backup is only being verified. */
static int apply_effect(void *arg, const struct gb_effect *effect, struct goblin_error *error)
{
    struct restore *restore = arg;
    if (effect->info.size > GB_KV_LONG_MAX) {
        return gb_explain_fail(error, GOBLIN_ETOOBIG,
                               "an object has %" PRIu64 " bytes; a cluster's limit is 64 MiB",
                               effect->info.size);
    }
    if (restore->parser.page.from_store &&
        (gb_restore_is_internal_key(effect->key) || effect->info.version >= UINT64_C(1) << 62)) {
        return gb_explain_fail(error, -EINVAL,
                               "an object has a key or version that a cluster reserves");
    }
    int rc = 0;
    if (restore->data != NULL) {
        rc = gb_data_apply_one(restore->data, effect);
    }
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s", goblin_strerror(rc));
    }
    return 0;
}

int gb_backup_file_read(FILE *file, const char *name, struct gb_data *data,
                        struct gb_backup_page *last, struct goblin_error *error)
{
    struct restore restore = {.parser = {.on_effect = apply_effect, .arg = &restore}, .data = data};
    unsigned char buffer[16384];
    int rc = 0;
    while (rc == 0 && !feof(file)) {
        size_t got = fread(buffer, 1, sizeof(buffer), file);
        rc = ferror(file) ? gb_explain_fail(error, -errno, "%s", strerror(errno))
                          : gb_backup_parser_feed(&restore.parser,
                                                  (struct goblin_slice){buffer, got}, error);
    }
    if (rc >= 0) {
        rc = gb_backup_parser_finish(&restore.parser, NULL, error);
    }
    *last = restore.parser.page;
    last->effects = (struct goblin_slice){NULL, 0};
    last->clock_offset_ms = restore.parser.clock_offset_ms;
    struct gb_state *state = &last->state;
    if (rc == GOBLIN_ENOTSTORE) {
        gb_explain_set(error, "not a cluster backup, nor a store's");
    } else if (rc == 0 && data != NULL && restore.parser.page.from_store) {
        /* A standalone store's backup may contain a key twice, so its own totals cannot be
         * compared. */
        state->totals = data->totals;
    } else if (rc == 0 && data != NULL &&
               memcmp(&data->totals, &state->totals, sizeof(state->totals)) != 0) {
        rc = gb_explain_fail(error, GOBLIN_ECORRUPT,
                             "the objects do not match the backup's checksum");
    }
    if (rc < 0) {
        gb_explain_wrap(error, "%s", name);
    }
    gb_backup_parser_fini(&restore.parser);
    return rc;
}
