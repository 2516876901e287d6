/* Reads and writes the file that names the command which has created a store. See creator.h. */
#include "server/creator.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "server/util/record_file.h"

#define NAME "CREATOR"

enum gb_creator gb_creator_read(const struct goblin_options *store)
{
    for (size_t i = 0; i < store->dir_count; i++) {
        enum gb_creator creator = GB_CREATOR_NONE;
        if (gb_record_file_read(store->dirs[i], NAME, &creator, sizeof(creator)) == 0) {
            return creator;
        }
    }
    return GB_CREATOR_NONE;
}

int gb_creator_update(const struct goblin_options *store, enum gb_creator current, bool is_new,
                      struct goblin_error *error)
{
    const bool is_outdated =
        current != GB_CREATOR_SERVE && gb_creator_read(store) == GB_CREATOR_SERVE;
    for (size_t i = 0; i < store->dir_count; i++) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof(path), "%s/" NAME, store->dirs[i]);
        if (is_outdated) {
            (void)unlink(path); /* a drive may be missing; the next start tries again */
        } else if (is_new && current != GB_CREATOR_NONE) {
            const int rc = gb_record_file_write(store->dirs[i], NAME, &current, sizeof(current));
            if (rc < 0) {
                return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
            }
        }
    }
    return GOBLIN_OK;
}
