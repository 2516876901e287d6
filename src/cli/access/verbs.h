/*
 * Verbs: what `goblin <verb>` can be, each a table row with its options, its help and its code.
 *
 * One file per family defines its rows; command.c lists them, parses and calls.
 */
#ifndef GB_CLI_VERBS_H
#define GB_CLI_VERBS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/options.h"
#include "cli/access/remote.h"
#include "cli/access/session.h"
#include "cli/config/config.h"
#include "cli/util/diagnostics.h"

struct gb_verb;

struct gb_verb_call {
    const struct gb_session_settings *store;
    const void *settings; /* the verb's own, as its options filled them */
    const struct gb_config *config;
    const struct gb_client_server *remote;
    char **operands; /* with --server the first one is its address */
    int operand_count;

    /* Parses argv for another verb and runs it, with `context` in its call. */
    enum gb_exit (*delegate)(const struct gb_verb *verb, int argc, char **argv, void *context);
    void *context;
};

struct gb_verb {
    const char *name;
    const char *operands; /* "DIR KEY FILE|-" */
    const char *summary;  /* one line */
    const char *details;  /* a paragraph or more, in lines, or NULL */
    const struct gb_option *options;
    size_t settings_bytes;                /* zeroed before parsing */
    void (*set_defaults)(void *settings); /* called after that; may be NULL */
    int operands_least;
    int operands_most; /* -1: any number */
    bool opens_store;  /* takes gb_session_options too */
    bool asks_server;  /* takes gb_remote_options too: --server in place of the first operand */
    bool configurable; /* takes gb_config_options too: a file, and the environment */
    enum gb_exit (*run)(const struct gb_verb_call *call);

    /* A verb that only groups others has a name, a summary and these. Each subcommand's name is
     * "VERB WORD"; the list ends with NULL. `check_support` says why this build cannot run them. */
    const struct gb_verb *const *subcommands;
    int (*check_support)(struct goblin_error *error);
};

/* For tables of verbs without options of their own. */
extern const struct gb_option gb_verbs_no_options[];

extern const struct gb_verb gb_verbs_init;
extern const struct gb_verb gb_verbs_put;
extern const struct gb_verb gb_verbs_get;
extern const struct gb_verb gb_verbs_rm;
extern const struct gb_verb gb_verbs_touch;
extern const struct gb_verb gb_verbs_ls;
extern const struct gb_verb gb_verbs_stat;
extern const struct gb_verb gb_verbs_load;
extern const struct gb_verb gb_verbs_export;
extern const struct gb_verb gb_verbs_backup;
extern const struct gb_verb gb_verbs_restore;
extern const struct gb_verb gb_verbs_check;
extern const struct gb_verb gb_verbs_stats;
extern const struct gb_verb gb_verbs_clear;
extern const struct gb_verb gb_verbs_resize;
extern const struct gb_verb gb_verbs_serve;
extern const struct gb_verb gb_verbs_top;
extern const struct gb_verb gb_verbs_cluster;
extern const struct gb_verb gb_verbs_watch;
extern const struct gb_verb gb_verbs_lock;

#endif
