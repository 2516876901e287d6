/*
 * The verb `goblin cluster`: its table of subcommands, their shared helpers, and the subcommands
 * that work on a node's directory (init, resize and recover).
 */
#include "cli/cluster/cluster.h"

#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/units.h"
#include "cli/serve/cluster_support.h"
#include "cluster/cluster.h"

/* Warns if `address` is a wildcard. This is not an error, because such an address works as long as
 * all nodes and clients run on one host. */
static void warn_of_wildcard(const char *address)
{
    if (gb_has_prefix(address, "0.0.0.0:") || gb_has_prefix(address, "[::]:")) {
        (void)gb_print_error(
            GB_EXIT_OK,
            "warning: %s is a wildcard address, at which other hosts cannot reach the "
            "member; use the name or address of its host",
            address);
    }
}

int gb_cluster_parse_member(struct gb_kv_member *member, const char *text,
                            struct goblin_error *error)
{
    if (gb_kv_member_parse(member, text) != GOBLIN_OK) {
        return gb_explain_option(error,
                                 "%s: expected " GB_CLUSTER_MEMBER_SYNTAX
                                 ", such as 1=10.0.0.1:5254,10.0.0.1:50055",
                                 text);
    }
    warn_of_wildcard(member->peer);
    warn_of_wildcard(member->grpc);
    return GOBLIN_OK;
}

enum gb_exit gb_cluster_print_error(const char *subcommand, int result,
                                    const struct goblin_error *error)
{
    return gb_print_error(result == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR,
                          "cluster %s: %s", subcommand, error->text);
}

/* ---- init ---------------------------------------------------------------------------------- */

/* The signal that was caught, or 0. */
static volatile sig_atomic_t caught;

static void on_signal(int number)
{
    caught = number;
}

/* Installs `to` for each of the three signals whose current handler is `from`. The new handler runs
 * only once. */
static void replace_handlers(void (*from)(int), void (*to)(int))
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    const struct sigaction once = {.sa_handler = to, .sa_flags = (int)(SA_RESETHAND | SA_RESTART)};
    for (size_t i = 0; i < GB_ARRAY_LEN(signals); i++) {
        struct sigaction before;
        if (sigaction(signals[i], NULL, &before) == 0 && before.sa_handler == from) {
            (void)sigaction(signals[i], &once, NULL);
        }
    }
}

const volatile sig_atomic_t *gb_cluster_catch_signals(void)
{
    replace_handlers(SIG_DFL, on_signal);
    return &caught;
}

void gb_cluster_release_signals(void)
{
    replace_handlers(on_signal, SIG_DFL);
}

int gb_cluster_create(struct gb_cluster_init_options *options, uint64_t *cluster_id,
                      struct goblin_error *error)
{
    options->interrupted = gb_cluster_catch_signals();
    int result = gb_cluster_init(options, cluster_id, error);
    if (result < 0 && caught != 0) {
        (void)raise(caught);
    }
    return result;
}

struct cluster_init_settings {
    uint64_t id;
    struct gb_option_list members;
    const char *name;
    const char *join;
    bool if_absent;
    uint64_t size_bytes;
    uint64_t memory_bytes;
};

static const struct gb_option init_options[] = {
    GB_OPTION_LIMITED(COUNT, "id", cluster_init_settings, id, 1, INT32_MAX, "ID", "this node's id"),
    GB_OPTION_ROW(LIST, "member", cluster_init_settings, members, GB_CLUSTER_MEMBER_SYNTAX,
                  "a member of a new cluster; once for each, this node too"),
    GB_OPTION_ROW(NAME, "name", cluster_init_settings, name, "NAME",
                  "the new cluster's name (default: goblin)"),
    GB_OPTION_ROW(NAME, "join", cluster_init_settings, join, "CLUSTER_ID",
                  "prepare a node to be added to that running cluster instead"),
    GB_OPTION_ROW(FLAG, "if-absent", cluster_init_settings, if_absent, NULL,
                  "succeed, and change nothing, if DIR holds this node"),
    GB_CLUSTER_SIZE_OPTIONS(cluster_init_settings),
    {},
};

/* Parses the cluster id of --join, and rejects the options that are only for a new cluster. */
static int parse_join(uint64_t *out, const struct cluster_init_settings *settings,
                      struct goblin_error *error)
{
    size_t len = strlen(settings->join);
    if (settings->members.count > 0 || settings->name != NULL) {
        return gb_explain_option(error, "--member and --name are for a new cluster, not --join");
    }
    *out = strtoull(settings->join, NULL, 16);
    if (len > 16 || strspn(settings->join, "0123456789abcdefABCDEF") != len || *out == 0) {
        return gb_explain_option(
            error, "--join %s: expected the hexadecimal id that goblin cluster status prints",
            settings->join);
    }
    return GOBLIN_OK;
}

static int parse_members(struct gb_kv_members *out, const struct cluster_init_settings *settings,
                         struct goblin_error *error)
{
    if (settings->members.count == 0) {
        return gb_explain_option(error, "give every --member of a new cluster, or --join");
    }
    if (settings->members.count > GB_KV_MEMBERS_MAX) {
        return gb_explain_option(error, "a cluster has at most %u members", GB_KV_MEMBERS_MAX);
    }
    int result = GOBLIN_OK;
    for (; result >= 0 && out->count < settings->members.count; out->count++) {
        result = gb_cluster_parse_member(&out->list[out->count],
                                         settings->members.items[out->count], error);
    }
    return result;
}

static enum gb_exit run_init(const struct gb_verb_call *call)
{
    const struct cluster_init_settings *settings = call->settings;
    struct goblin_error error = {};
    struct gb_cluster_init_options options = {
        .dir = call->operands[0],
        .id = settings->id,
        .name = settings->name != NULL || settings->join != NULL ? settings->name : "goblin",
        .if_absent = settings->if_absent,
        .size_bytes = settings->size_bytes,
        .memory_bytes = settings->memory_bytes,
    };
    if (settings->id == 0) {
        return gb_print_error(GB_EXIT_USAGE, "cluster init: --id is required");
    }
    uint64_t cluster_id = 0;
    int result;
    if (settings->join != NULL) {
        result = parse_join(&options.join, settings, &error);
    } else {
        result = parse_members(&options.members, settings, &error);
    }
    if (result >= 0) {
        result = gb_cluster_create(&options, &cluster_id, &error);
    }
    if (result < 0) {
        return gb_cluster_print_error("init", result, &error);
    }
    (void)printf("%s: node %" PRIu64 " of cluster %016" PRIx64 "\n", options.dir, options.id,
                 cluster_id);
    return GB_EXIT_OK;
}

static const struct gb_verb init_verb = {
    .name = "cluster init",
    .operands = "DIR",
    .summary = "Creates a node's directory",
    .details = "Give every founding member the same --member list, --name, --size and --memory.\n"
               "PEER is the HOST:PORT at which other nodes reach a member, GRPC the one at which\n"
               "clients do. Run the node with goblin serve --cluster DIR.",
    .options = init_options,
    .settings_bytes = sizeof(struct cluster_init_settings),
    .operands_min = 1,
    .operands_max = 1,
    .run = run_init,
};

/* ---- resize -------------------------------------------------------------------------------- */

struct cluster_resize_settings {
    uint64_t size_bytes;
    uint64_t memory_bytes;
};

static const struct gb_option resize_options[] = {
    GB_OPTION_LIMITED(SIZE, "size", cluster_resize_settings, size_bytes, 1, 0, "SIZE",
                      "disk for the journal and the data"),
    GB_OPTION_LIMITED(SIZE, "memory", cluster_resize_settings, memory_bytes, 64 * GB_MIB, 0, "SIZE",
                      "RAM that the node will be run with (default: unchanged)"),
    {},
};

void gb_cluster_warn_of_resize(const struct gb_cluster_resizing *resizing)
{
    if (resizing->damaged != 0) {
        (void)gb_print_error(GB_EXIT_OK,
                             "warning: %" PRIu64
                             " objects were unreadable; when it starts, the node takes "
                             "a full copy or says that it must be replaced",
                             resizing->damaged);
    }
    if (resizing->sparse) {
        (void)gb_print_error(GB_EXIT_OK,
                             "warning: the file system is full, so not all of the node's space "
                             "is allocated; free some before the node needs it");
    }
}

static enum gb_exit run_resize(const struct gb_verb_call *call)
{
    const struct cluster_resize_settings *settings = call->settings;
    struct goblin_error error = {};
    struct gb_cluster_resizing resizing = {.dir = call->operands[0],
                                           .size_bytes = settings->size_bytes,
                                           .memory_bytes = settings->memory_bytes};
    char bytes[GB_UNITS_TEXT];
    if (settings->size_bytes == 0) {
        return gb_print_error(GB_EXIT_USAGE,
                              "cluster resize: --size is required, even if it stays");
    }
    int result = gb_cluster_resize(&resizing, &error);
    if (result < 0) {
        return gb_cluster_print_error("resize", result, &error);
    }
    gb_cluster_warn_of_resize(&resizing);
    (void)printf("%s: can hold a quota of %s", resizing.dir,
                 gb_units_format_size(bytes, sizeof(bytes), resizing.capacity_bytes));
    if (resizing.capacity_keys != 0) {
        (void)printf(" and %" PRIu64 " keys\n", resizing.capacity_keys);
    } else {
        (void)puts("; give --memory for the quota of keys to rise too");
    }
    return GB_EXIT_OK;
}

static const struct gb_verb resize_verb = {
    .name = "cluster resize",
    .operands = "DIR",
    .summary = "Changes the size of a stopped node",
    .details = "The cluster's quota rises by itself once every member can hold more. It never\n"
               "falls, so sizes below it are refused. If this is interrupted, run it again.",
    .options = resize_options,
    .settings_bytes = sizeof(struct cluster_resize_settings),
    .operands_min = 1,
    .operands_max = 1,
    .run = run_resize,
};

/* ---- recover ------------------------------------------------------------------------------- */

struct recover_settings {
    bool yes;
    bool force;
};

static const struct gb_option recover_options[] = {
    GB_OPTION_ROW(FLAG, "yes", recover_settings, yes, NULL, "accept that writes may be lost"),
    GB_OPTION_ROW(FLAG, "force", recover_settings, force, NULL,
                  "accept a node whose data is incomplete"),
    {},
};

static enum gb_exit run_recover(const struct gb_verb_call *call)
{
    const struct recover_settings *settings = call->settings;
    const char *dir = call->operands[0];
    struct goblin_error error = {};
    struct gb_cluster_recovery recovery = {.dir = dir, .force = settings->force};
    int result = gb_cluster_parse_member(&recovery.member, call->operands[1], &error);
    if (result < 0) {
        return gb_cluster_print_error("recover", result, &error);
    }
    (void)gb_print_error(
        GB_EXIT_OK,
        "warning: acknowledged writes that never reached %s will be missing, and writes "
        "that it received but that were never acknowledged will take effect. The other "
        "nodes of the old cluster must stay stopped.",
        dir);
    if (!settings->yes) {
        return gb_print_error(GB_EXIT_USAGE,
                              "cluster recover: nothing was changed; confirm with --yes");
    }
    result = gb_cluster_recover(&recovery, &error);
    if (result < 0) {
        return gb_cluster_print_error("recover", result, &error);
    }
    if (recovery.keys != recovery.logged_keys) {
        (void)gb_print_error(
            GB_EXIT_OK, "warning: the data is incomplete: it has %" PRIu64 " of %" PRIu64 " keys",
            recovery.keys, recovery.logged_keys);
    } else if (recovery.keys == 0) {
        (void)gb_print_error(GB_EXIT_OK,
                             "warning: %s has no keys; if the old cluster had any, recover another "
                             "survivor or restore a backup",
                             dir);
    }
    (void)printf("%s: node %" PRIu64 ", the only member of the new cluster %016" PRIx64 "\n", dir,
                 recovery.member.id, recovery.cluster_id);
    return GB_EXIT_OK;
}

static const struct gb_verb recover_verb = {
    .name = "cluster recover",
    .operands = "DIR " GB_CLUSTER_MEMBER_SYNTAX,
    .summary = "Makes a new cluster from one stopped node",
    .details = "Only for when a majority of the voters is lost for good. Writes that only the\n"
               "lost nodes had are missing afterwards. Of the survivors whose status shows\n"
               "complete data, pick the one with the highest last_term, then last_index.",
    .options = recover_options,
    .settings_bytes = sizeof(struct recover_settings),
    .operands_min = 2,
    .operands_max = 2,
    .run = run_recover,
};

/* ---- the verb ------------------------------------------------------------------------------ */

static const struct gb_verb *const subcommands[] = {
    &gb_cluster_start_verb,
    &init_verb,
    &resize_verb,
    &gb_cluster_admin_status,
    &gb_cluster_admin_add,
    &gb_cluster_admin_readdress,
    &gb_cluster_admin_promote,
    &gb_cluster_admin_demote,
    &gb_cluster_admin_remove,
    &gb_cluster_admin_transfer,
    &gb_cluster_backup_verb,
    &gb_cluster_backup_restore_verb,
    &recover_verb,
    &gb_cluster_dev_verb,
    NULL,
};

const struct gb_verb gb_verbs_cluster = {
    .name = "cluster",
    .summary = "Sets up and manages a replicated cluster",
    .subcommands = subcommands,
    .check_support = gb_cluster_support_check,
};
