/* Reading a backup into a node's data store. */
#include "cluster/store/backup_file.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "backup/restore.h"
#include "base/explain.h"

struct reading {
    struct gb_intake intake;
    struct gb_data *data;
};

static int apply(void *arg, const struct gb_effect *effect, struct goblin_error *error)
{
    struct reading *reading = arg;
    if (effect->info.size > GB_KV_LONG_MAX) {
        return gb_explain_fail(error, GOBLIN_ETOOBIG,
                               "an object has %" PRIu64 " bytes; a cluster's limit is 64 MiB",
                               effect->info.size);
    }
    if (reading->intake.page.of_store &&
        (gb_restore_is_internal(effect->key) || effect->info.version >= UINT64_C(1) << 62)) {
        return gb_explain_fail(error, -EINVAL,
                               "an object has a key or version that a cluster reserves");
    }
    int rc = reading->data != NULL ? gb_data_apply_one(reading->data, effect) : 0;
    return rc < 0 ? gb_explain_fail(error, rc, "%s", goblin_strerror(rc)) : 0;
}

int gb_backup_file_read(FILE *file, const char *name, struct gb_data *data,
                        struct gb_backup_page *last, struct goblin_error *error)
{
    struct reading reading = {.intake = {.on_effect = apply, .arg = &reading}, .data = data};
    unsigned char buffer[16384];
    int rc = 0;
    while (rc == 0 && !feof(file)) {
        size_t got = fread(buffer, 1, sizeof(buffer), file);
        rc = ferror(file)
                 ? gb_explain_fail(error, -errno, "%s", strerror(errno))
                 : gb_intake_feed(&reading.intake, (struct goblin_slice){buffer, got}, error);
    }
    rc = rc < 0 ? rc : gb_intake_finish(&reading.intake, NULL, error);
    *last = reading.intake.page;
    last->effects = (struct goblin_slice){NULL, 0};
    last->clock_offset_ms = reading.intake.clock_offset_ms;
    struct gb_state *state = &last->state;
    if (rc == GOBLIN_ENOTSTORE) {
        gb_explain_set(error, "not a cluster backup, nor a store's");
    } else if (rc == 0 && data != NULL && reading.intake.page.of_store) {
        state->totals = data->totals; /* the backup may have a key twice */
    } else if (rc == 0 && data != NULL &&
               memcmp(&data->totals, &state->totals, sizeof(state->totals)) != 0) {
        rc = gb_explain_fail(error, GOBLIN_ECORRUPT,
                             "the objects do not match the backup's checksum");
    }
    if (rc < 0) {
        gb_explain_wrap(error, "%s", name);
    }
    gb_intake_fini(&reading.intake);
    return rc;
}
