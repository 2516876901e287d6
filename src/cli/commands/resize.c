/*
 * `goblin resize`: changes the size, drives, geometry or mode of a closed store, with
 * goblin_resize.
 */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include <goblin/resize.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/modes.h"
#include "base/progress.h"
#include "cli/access/verbs.h"
#include "server/creator.h"

struct store_resize_settings {
    uint64_t size_bytes;
    struct gb_option_list added;
    struct gb_option_list removed;
    uint64_t segment_bytes;
    uint64_t lanes;
    int mode; /* enum goblin_mode; negative: unchanged */
};

static const struct gb_option resize_options[] = {
    GB_OPTION_LIMITED(SIZE, "size", store_resize_settings, size_bytes, 1, 0, "SIZE",
                      "total disk space over all drives (default: as it is)"),
    GB_OPTION_ROW(LIST, "add", store_resize_settings, added, "DIR",
                  "add this empty directory as the last drive; may be repeated"),
    GB_OPTION_ROW(LIST, "remove", store_resize_settings, removed, "DIR",
                  "move this drive's objects to the others; may be repeated"),
    GB_OPTION_LIMITED(SIZE, "segment", store_resize_settings, segment_bytes, GB_MIB, GB_GIB, "SIZE",
                      "segment size, a power of two (default: chosen from the size)"),
    GB_OPTION_LIMITED(COUNT, "lanes", store_resize_settings, lanes, 1, 16, "N",
                      "independent append streams (default: as for a new store)"),
    GB_OPTION_ROW(CHOICE, "mode", store_resize_settings, mode, GB_MODES_CHOICES,
                  "when full, evict any object, none, or those with an expiry (default: as it is)"),
    {},
};

static void set_defaults(void *arg)
{
    struct store_resize_settings *settings = arg;
    settings->mode = -1;
}

static bool is_same_dir(const char *a, const char *b)
{
    struct stat x;
    struct stat y;
    return strcmp(a, b) == 0 ||
           (stat(a, &x) == 0 && stat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino);
}

/* Applies --remove and --add to the directories of `store`. The new list is built in `dirs`, to
 * which store->dirs then points. */
static int choose_drives(struct goblin_options *store, const char **dirs,
                         const struct store_resize_settings *settings, struct goblin_error *error)
{
    size_t count = store->dir_count;
    memcpy(dirs, store->dirs, count * sizeof(*dirs));
    for (unsigned i = 0; i < settings->removed.count; i++) {
        size_t at = 0;
        while (at < count && !is_same_dir(dirs[at], settings->removed.items[i])) {
            at++;
        }
        if (at == count) {
            return gb_explain_option(error, "--remove %s: not one of the store's directories",
                                     settings->removed.items[i]);
        }
        memmove(dirs + at, dirs + at + 1, (--count - at) * sizeof(*dirs));
    }
    for (unsigned i = 0; i < settings->added.count; i++) {
        if (strchr(settings->added.items[i], ',') != NULL) {
            return gb_explain_option(error, "--add %s: give one directory to each --add",
                                     settings->added.items[i]);
        }
        dirs[count++] = settings->added.items[i];
    }
    store->dirs = dirs;
    store->dir_count = count;
    if (count == 0 || count > GB_SESSION_DIRS_MAX) {
        return gb_explain_option(error, "a store needs 1 to %u drives", GB_SESSION_DIRS_MAX);
    }
    return GOBLIN_OK;
}

static void on_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct gb_progress *progress = arg;
    progress->total_bytes = total_bytes;
    gb_progress_add(progress, done_bytes - progress->done_bytes);
}

static void print_drives(const struct goblin_options *store, int result)
{
    (void)fputs(result == GOBLIN_OK ? "resized " : "nothing to change in ", stdout);
    for (size_t i = 0; i < store->dir_count; i++) {
        (void)printf("%s%c", store->dirs[i], i + 1 < store->dir_count ? ',' : '\n');
    }
}

/* Reports the objects that the resize dropped. Dropping is expected when a cache shrinks, so only
 * unreadable objects make the command fail. */
static enum gb_exit report_losses(const struct goblin_resize_result *losses)
{
    if (losses->damaged > 0) {
        return gb_print_error(
            GB_EXIT_ERROR, "resize: dropped %llu objects, %llu of them unreadable",
            (unsigned long long)losses->dropped, (unsigned long long)losses->damaged);
    }
    if (losses->dropped > 0) {
        return gb_print_error(GB_EXIT_OK, "resize: dropped %llu objects",
                              (unsigned long long)losses->dropped);
    }
    return GB_EXIT_OK;
}

/* Resizes the store, and moves the record of its creator to the new drives. */
static int resize_store(const struct goblin_resize_options *options, struct goblin_error *error)
{
    const struct goblin_options before = {.dirs = options->from_dirs,
                                          .dir_count = options->from_dir_count};
    enum gb_creator creator = gb_creator_read(&before);
    if (creator == GB_CREATOR_SERVE && options->mode != nullptr) {
        creator = GB_CREATOR_NONE; /* the mode has been chosen */
    }
    const int result = goblin_resize(options, error);
    if (result >= 0) {
        gb_creator_write(options->store, creator);
        gb_creator_write(&before, creator);
    }
    return result;
}

static enum gb_exit run_resize(const struct gb_verb_call *call)
{
    const struct store_resize_settings *settings = call->settings;
    const char *dirs[GB_SESSION_DIRS_MAX + GB_OPTION_LIST_MAX];
    struct goblin_error error = {};
    struct gb_session session;
    struct gb_progress progress;
    struct goblin_resize_result losses = {.dropped = 0};
    const enum goblin_mode mode = (enum goblin_mode)settings->mode;
    struct goblin_options store = {.size_bytes = settings->size_bytes,
                                   .segment_bytes = settings->segment_bytes,
                                   .lanes = (unsigned)settings->lanes};
    store.maintenance = true;
    int result = gb_session_prepare(&session, call->operands[0], call->store, &store, &error);
    const struct goblin_resize_options options = {
        .store = &store,
        .from_dirs = store.dirs,
        .from_dir_count = store.dir_count,
        .on_progress = gb_progress_visible() ? on_progress : NULL,
        .arg = &progress,
        .mode = settings->mode >= 0 ? &mode : NULL,
        .result = &losses,
    };
    gb_progress_init(&progress, "resize", 0);
    if (result >= 0) {
        result = choose_drives(&store, dirs, settings, &error);
    }
    if (result >= 0) {
        result = resize_store(&options, &error);
    }
    gb_progress_clear(&progress);
    if (result >= 0) {
        print_drives(&store, result);
    }
    gb_session_release(&session);
    if (result < 0) {
        return gb_session_print_open_error(result, &error);
    }
    return report_losses(&losses);
}

const struct gb_verb gb_verbs_resize = {
    .name = "resize",
    .operands = "DIR[,DIR2...]",
    .summary = "Changes the size, drives or mode of a closed store",
    .details =
        "Copies every object, and prints the directories to use from now on. A cache that\n"
        "shrinks keeps its newest and most read objects, and counts the rest; store mode refuses\n"
        "to lose any. --mode alone needs no copy. After a kill, the next command on the\n"
        "store finishes the change or undoes it.",
    .options = resize_options,
    .settings_bytes = sizeof(struct store_resize_settings),
    .set_defaults = set_defaults,
    .operands_min = 1,
    .operands_max = 1,
    .opens_store = true,
    .run = run_resize,
};
