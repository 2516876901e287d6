/* The subcommands `cluster backup` and `cluster restore`. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"
#include "cli/cluster.h"
#include "cluster/cluster.h"

#define ATTEMPTS 30u /* for a page, while the node is unavailable */
#define PAUSE_US 200000u

/* ---- backup -------------------------------------------------------------------------------- */

static const struct gb_option backup_options[] = {
    GB_OPTION_ROW(TEXT, "server", gb_client_server, address, "ADDRESS", GB_CLUSTER_SERVER_HELP),
    GB_CLIENT_OPTIONS(0),
    {0},
};

struct fetching {
    const struct gb_client_server *server;
    struct gb_cluster_reply reply;
};

static int fetch(void *arg, uint64_t token, struct goblin_slice *page, struct goblin_error *error)
{
    struct fetching *fetching = arg;
    char target[64] = "/_cluster/backup";
    if (token != 0) {
        (void)snprintf(target, sizeof(target), "/_cluster/backup?id=%" PRIu64, token);
    }
    int result = gb_cluster_admin_ask(fetching->server, "PUT", target, &fetching->reply, error);
    /* A backup that has begun outlasts an election or a busy moment. */
    for (unsigned i = 1; result == -EAGAIN && token != 0 && i < ATTEMPTS; i++) {
        (void)usleep(PAUSE_US);
        result = gb_cluster_admin_ask(fetching->server, "PUT", target, &fetching->reply, error);
    }
    *page = (struct goblin_slice){fetching->reply.text, fetching->reply.len};
    return result;
}

static int download(const struct gb_client_server *server, FILE *file, uint64_t *keys,
                    struct goblin_error *error)
{
    struct fetching fetching = {.server = server};
    const struct gb_cluster_backup_source source = {.fetch = fetch, .arg = &fetching};
    /* A standalone server would take the PUT for a write of a key. */
    int result = gb_cluster_admin_ask(server, "GET", "/_cluster", &fetching.reply, error);
    result = result < 0 ? result : gb_cluster_backup(&source, file, keys, error);
    free(fetching.reply.text);
    return result;
}

/* Gives the synced file its name, and syncs that too. Overwrites `temporary`. */
static int publish(FILE *file, char *temporary, const char *path)
{
    if (fflush(file) != 0 || fsync(fileno(file)) != 0 || rename(temporary, path) != 0) {
        return -errno;
    }
    int dir_fd = open(dirname(temporary), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd >= 0) {
        (void)fsync(dir_fd); /* some file systems cannot */
        (void)close(dir_fd);
    }
    return 0;
}

/* An older file of that name stays until the new one is complete. */
static int save(const struct gb_client_server *server, const char *path, uint64_t *keys,
                struct goblin_error *error)
{
    char temporary[PATH_MAX];
    struct stat status;
    if (lstat(path, &status) == 0 && !S_ISREG(status.st_mode)) {
        return gb_explain_option(error, "%s is not a regular file; - is standard output", path);
    }
    bool fits = snprintf(temporary, sizeof(temporary), "%s.partial-XXXXXX", path) < PATH_MAX;
    int fd = fits ? mkostemp(temporary, O_CLOEXEC) : -1;
    if (fd < 0) {
        int fault = fits ? errno : ENAMETOOLONG;
        return gb_explain_fail(error, -fault, "%s: %s", path, strerror(fault));
    }
    FILE *file = fdopen(fd, "w");
    int result = file != NULL ? download(server, file, keys, error)
                              : gb_explain_fail(error, -ENOMEM, "%s", strerror(ENOMEM));
    if (result >= 0 && (result = publish(file, temporary, path)) < 0) {
        gb_explain_set(error, "%s: %s", path, strerror(-result));
    }
    if (result < 0) {
        (void)unlink(temporary);
    }
    (void)(file != NULL ? fclose(file) : close(fd));
    return result;
}

static enum gb_exit run_backup(const struct gb_verb_call *call)
{
    const char *path = call->operands[0];
    struct goblin_error error = {{0}};
    uint64_t keys = 0;
    bool piped = strcmp(path, "-") == 0;
    int result = piped ? download(call->settings, stdout, &keys, &error)
                       : save(call->settings, path, &keys, &error);
    if (result < 0) {
        return gb_cluster_say("backup", result, &error);
    }
    if (!piped) {
        (void)printf("%s: %" PRIu64 " keys\n", path, keys);
    }
    return GB_EXIT_OK;
}

const struct gb_verb gb_cluster_backup_verb = {
    .name = "cluster backup",
    .operands = "FILE",
    .summary = "Saves a consistent copy of a running cluster's data",
    .details = "The file holds the data as of one moment during the backup. FILE is replaced\n"
               "only by a complete backup; - is standard output.",
    .options = backup_options,
    .settings_bytes = sizeof(struct gb_client_server),
    .operands_least = 1,
    .operands_most = 1,
    .run = run_backup,
};

/* ---- restore ------------------------------------------------------------------------------- */

struct restore_settings {
    uint64_t size_bytes;
    uint64_t memory_bytes;
};

static const struct gb_option restore_options[] = {
    GB_CLUSTER_SIZE_OPTIONS(restore_settings),
    {0},
};

static enum gb_exit run_restore(const struct gb_verb_call *call)
{
    const struct restore_settings *settings = call->settings;
    struct goblin_error error = {{0}};
    struct gb_cluster_init_options options = {.dir = call->operands[1],
                                              .members.count = 1,
                                              .size_bytes = settings->size_bytes,
                                              .memory_bytes = settings->memory_bytes,
                                              .backup = call->operands[0]};
    uint64_t cluster_id = 0;
    int result = gb_cluster_parse_member(&options.members.list[0], call->operands[2], &error);
    options.id = options.members.list[0].id;
    result = result < 0 ? result : gb_cluster_init(&options, &cluster_id, &error);
    if (result < 0) {
        return gb_cluster_say("restore", result, &error);
    }
    (void)printf("%s: node %" PRIu64 ", the only member of the new cluster %016" PRIx64 "\n",
                 options.dir, options.id, cluster_id);
    return GB_EXIT_OK;
}

const struct gb_verb gb_cluster_backup_restore_verb = {
    .name = "cluster restore",
    .operands = "FILE DIR " GB_CLUSTER_MEMBER_SYNTAX,
    .summary = "Creates the first node of a new cluster from a backup",
    .details = "The whole file is checked before DIR is created. --size and --memory set the new\n"
               "cluster's quota. Start the node, then add the others.",
    .options = restore_options,
    .settings_bytes = sizeof(struct restore_settings),
    .operands_least = 3,
    .operands_most = 3,
    .run = run_restore,
};
