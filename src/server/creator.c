/* Reads and writes the file that names the command which has created a store. See creator.h. */
#include "server/creator.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "server/server_internal.h"
#include "server/util/record_file.h"

#define NAME "CREATOR"

static enum gb_creator read_dir(const char *dir)
{
    enum gb_creator creator = GB_CREATOR_NONE;
    return gb_record_file_read(dir, NAME, &creator, sizeof(creator)) == 0 ? creator
                                                                          : GB_CREATOR_NONE;
}

enum gb_creator gb_creator_read(const struct goblin_options *store)
{
    enum gb_creator creator = GB_CREATOR_NONE;
    for (size_t i = 0; creator == GB_CREATOR_NONE && i < store->dir_count; i++) {
        creator = read_dir(store->dirs[i]);
    }
    return creator;
}

static void write_dir(const char *dir, enum gb_creator creator)
{
    if (read_dir(dir) == creator) {
        return;
    }
    if (creator == GB_CREATOR_NONE) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof(path), "%s/" NAME, dir);
        (void)unlink(path);
    } else {
        (void)gb_record_file_write(dir, NAME, &creator, sizeof(creator));
    }
}

void gb_creator_write(const struct goblin_options *store, enum gb_creator creator)
{
    for (size_t i = 0; i < store->dir_count; i++) {
        char superblock[PATH_MAX];
        (void)snprintf(superblock, sizeof(superblock), "%s" GB_SERVER_SUPERBLOCK, store->dirs[i]);
        const bool is_drive = access(superblock, F_OK) == 0;
        write_dir(store->dirs[i], is_drive ? creator : GB_CREATOR_NONE);
    }
}

void gb_creator_prepare(const struct goblin_options *store, enum gb_creator creator)
{
    for (size_t i = 0; i < store->dir_count; i++) {
        write_dir(store->dirs[i], creator);
    }
}
