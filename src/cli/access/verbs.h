/*
 * A verb is a command of the goblin program, such as `put` in `goblin put`. A struct gb_verb
 * describes its options, its help text and the function that runs it.
 *
 * Each source file defines one verb or a group of related ones. command.c lists them, parses the
 * command line and calls the selected verb.
 */
#ifndef GB_CLI_VERBS_H
#define GB_CLI_VERBS_H

#include <stddef.h>

#include "base/options.h"
#include "cli/access/remote.h"
#include "cli/access/session.h"
#include "cli/config/config.h"
#include "cli/util/diagnostics.h"

struct gb_verb;

/* The parsed command line, as it is passed to a verb's `run`. */
struct gb_verb_call {
    const struct gb_session_settings *store;
    const void *settings; /* the verb's own settings struct, filled from its options */
    const struct gb_config *config;
    const struct gb_client_server *remote;
    char **operands; /* with --server, the first operand is the server's address */
    int operand_count;

    /* Parses argv for another verb and runs that verb, with `context` in its gb_verb_call. */
    enum gb_exit (*delegate)(const struct gb_verb *verb, int argc, char **argv, void *context);
    void *context;
};

struct gb_verb {
    const char *name;
    const char *operands; /* for the usage line, such as "DIR KEY FILE|-" */
    const char *summary;  /* one line */
    const char *details;  /* further help text with line breaks, or NULL */
    const struct gb_option *options;
    /* The names of the options that the help shows first, up to a NULL. May be NULL. */
    const char *const *common;
    size_t settings_bytes; /* size of the verb's settings struct, which is zeroed before parsing */
    void (*set_defaults)(void *settings); /* called after the zeroing; may be NULL */
    /* Option names and values in turn, up to a NULL. They are set after `set_defaults`, so every
     * other source overrides them. May be NULL. */
    const char *const *presets;
    int operands_min;
    int operands_max;     /* -1: any number */
    bool opens_store;     /* also accepts gb_session_options */
    bool supports_remote; /* also accepts gb_remote_options; --server replaces the first operand */
    bool configurable;    /* also accepts gb_config_options, and reads a file and the environment */
    enum gb_exit (*run)(const struct gb_verb_call *call);

    /* A verb that only groups other verbs sets just `name`, `summary` and these two fields. The
     * list ends with NULL, and each subcommand is named "VERB WORD". `check_support` returns an
     * explained error if this build cannot run the subcommands. */
    const struct gb_verb *const *subcommands;
    int (*check_support)(struct goblin_error *error);
};

/* An empty option table, for verbs without options of their own. */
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
extern const struct gb_verb gb_verbs_slots;
extern const struct gb_verb gb_verbs_top;
extern const struct gb_verb gb_verbs_cluster;
extern const struct gb_verb gb_verbs_watch;
extern const struct gb_verb gb_verbs_lock;

#endif
