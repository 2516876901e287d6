/* Opening and closing a Goblin store: see goblin_db.h. */
#include "bench/engines/goblin_db.h"

#include "base/explain.h"

#include <goblin/stats.h>

#include <limits.h>
#include <stdio.h>
#include <time.h>

enum { WARM_POLL_MS = 5 };

static void log_line(void *arg, enum goblin_log_level level, const char *line)
{
    (void)arg;
    if (level != GOBLIN_LOG_INFO) {
        (void)fprintf(stderr, "goblin: %s\n", line);
    }
}

int gb_goblin_db_open(struct goblin **store, const char *dir, const struct goblin_options *options,
                      struct goblin_error *error)
{
    char data[PATH_MAX];
    (void)snprintf(data, sizeof(data), "%s/data", dir);
    const char *const dirs[] = {data};
    struct goblin_options complete = *options;
    complete.dirs = dirs;
    complete.dir_count = 1;
    complete.log = log_line;
    int rc = goblin_open(store, &complete, error);
    if (rc < 0 && error->text[0] == '\0') {
        gb_explain_set(error, "%s", goblin_strerror(rc));
    }
    return rc;
}

void gb_goblin_db_warm(struct goblin *store)
{
    const struct timespec pause = {.tv_nsec = WARM_POLL_MS * 1000000L};
    struct goblin_stats stats;
    for (goblin_stats(store, &stats); stats.warming; goblin_stats(store, &stats)) {
        (void)nanosleep(&pause, NULL);
    }
}

int gb_goblin_db_close(struct goblin *store)
{
    int rc = store != NULL ? goblin_close(store) : GOBLIN_OK;
    return rc < 0 ? rc : 0;
}
