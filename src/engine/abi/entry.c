/*
 * The public calls that open a store by its directories. A crash may have interrupted a resize
 * there, so they first finish or undo it. They are in the top layer because a resize opens stores
 * itself.
 */
#include "engine/check/check.h"
#include "engine/open.h"
#include "engine/resize/resize.h"

int goblin_open(struct goblin **out, const struct goblin_options *options,
                struct goblin_error *error)
{
    const int rc = gb_resize_recover(options, error);
    if (rc < 0) {
        return rc;
    }
    return gb_store_start(out, options, error);
}

int goblin_open_directory(struct goblin **out, const char *dir, uint64_t size_bytes,
                          uint64_t memory_bytes, enum goblin_mode mode, struct goblin_error *error)
{
    const struct goblin_options options = {.dirs = &dir,
                                           .dir_count = 1,
                                           .create = size_bytes != 0,
                                           .size_bytes = size_bytes,
                                           .memory_bytes = memory_bytes,
                                           .mode = mode};
    return goblin_open(out, &options, error);
}

int goblin_check(const struct goblin_check_options *options, struct goblin_check_result *result,
                 struct goblin_error *error)
{
    *result = (struct goblin_check_result){};
    if (options == NULL || options->store == NULL) {
        return goblin_options_check(NULL, error);
    }
    const int rc = gb_resize_recover(options->store, error);
    if (rc < 0) {
        return rc;
    }
    return gb_check_run(options, result, error);
}
