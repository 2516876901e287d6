/*
 * `goblin cluster backup`, which saves a running cluster's data to a file, and `goblin cluster
 * restore`, which creates the first node of a new cluster from such a file.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/bits.h"
#include "cli/cluster/cluster.h"
#include "cli/commands/backup.h"
#include "cli/util/sink.h"
#include "cluster/cluster.h"

/* ---- backup -------------------------------------------------------------------------------- */

static const struct gb_option backup_options[] = {
    GB_OPTION_ROW(TEXT, "server", gb_client_server, address, "ADDRESS", GB_CLUSTER_SERVER_HELP),
    GB_CLIENT_OPTIONS(0),
    {},
};

static enum gb_exit run_backup(const struct gb_verb_call *call)
{
    const char *path = call->operands[0];
    struct goblin_error error = {};
    struct goblin_backup_result saved = {};
    struct gb_cluster_reply reply = {.text = NULL};
    bool piped = gb_sink_is_stdout(path);
    /* First check that the server is a cluster node. */
    int result = gb_remote_cluster_request(call->settings, "GET", "/_cluster", &reply, &error);
    free(reply.text);
    if (result >= 0) {
        result = gb_backup_save(NULL, call->settings, path, 0, &saved, &error);
    }
    if (result < 0) {
        return gb_cluster_print_error("backup", result, &error);
    }
    if (!piped) {
        (void)printf("%s: %" PRIu64 " keys\n", path, saved.objects);
    }
    return gb_backup_report(NULL, "saved", &saved);
}

const struct gb_verb gb_cluster_backup_verb = {
    .name = "cluster backup",
    .operands = "FILE",
    .summary = "Saves a consistent copy of a running cluster's data",
    .details = "The file holds the data as of one moment during the backup. FILE is replaced\n"
               "only by a complete backup; - is standard output.",
    .options = backup_options,
    .settings_bytes = sizeof(struct gb_client_server),
    .operands_min = 1,
    .operands_max = 1,
    .run = run_backup,
};

/* ---- restore ------------------------------------------------------------------------------- */

struct cluster_restore_settings {
    uint64_t size_bytes;
    uint64_t memory_bytes;
};

static const struct gb_option restore_options[] = {
    GB_CLUSTER_SIZE_OPTIONS(cluster_restore_settings),
    {},
};

static enum gb_exit run_restore(const struct gb_verb_call *call)
{
    const struct cluster_restore_settings *settings = call->settings;
    struct goblin_error error = {};
    struct goblin_backup_result restored = {};
    struct gb_cluster_init_options options = {.dir = call->operands[1],
                                              .members.count = 1,
                                              .size_bytes = settings->size_bytes,
                                              .memory_bytes = settings->memory_bytes,
                                              .backup = call->operands[0],
                                              .missing_objects = &restored.unreadable};
    uint64_t cluster_id = 0;
    int result = gb_cluster_parse_member(&options.members.list[0], call->operands[2], &error);
    options.id = options.members.list[0].id;
    if (result >= 0) {
        result = gb_cluster_create(&options, &cluster_id, &error);
    }
    if (result < 0) {
        return gb_cluster_print_error("restore", result, &error);
    }
    (void)printf("%s: node %" PRIu64 ", the only member of the new cluster %016" PRIx64 "\n",
                 options.dir, options.id, cluster_id);
    return gb_backup_report(NULL, "restored", &restored);
}

const struct gb_verb gb_cluster_backup_restore_verb = {
    .name = "cluster restore",
    .operands = "FILE DIR " GB_CLUSTER_MEMBER_SYNTAX,
    .summary = "Creates the first node of a new cluster from a backup",
    .details = "The whole file is checked before DIR is created. --size and --memory set the new\n"
               "cluster's quota. Start the node, then add the others.",
    .options = restore_options,
    .settings_bytes = sizeof(struct cluster_restore_settings),
    .operands_min = 3,
    .operands_max = 3,
    .run = run_restore,
};
