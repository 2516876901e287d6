/*
 * Dispatches the command line: finds the verb in the table below, parses its options, checks its
 * operands and calls it. Also prints the help and the version.
 */
#include "cli/command.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "cli/access/verbs.h"
#include "cli/config/config.h"
#include "cli/memcached/memcached.h"
#include "cli/util/sink.h"

static const struct gb_verb *const verbs[] = {
    &gb_verbs_init,   &gb_verbs_put,     &gb_verbs_get,   &gb_verbs_rm,      &gb_verbs_touch,
    &gb_verbs_ls,     &gb_verbs_stat,    &gb_verbs_stats, &gb_verbs_load,    &gb_verbs_export,
    &gb_verbs_backup, &gb_verbs_restore, &gb_verbs_check, &gb_verbs_clear,   &gb_verbs_resize,
    &gb_verbs_serve,  &gb_verbs_slots,   &gb_verbs_top,   &gb_verbs_cluster, &gb_verbs_watch,
    &gb_verbs_lock,
};
enum { VERB_COUNT = GB_ARRAY_LEN(verbs) };

const struct gb_option gb_verbs_no_options[] = {{}};

/* The options that are accepted both before the verb and by every verb. */
struct common_settings {
    bool help;
    bool version;
};

static const struct gb_option common_options[] = {
    {.name = "help",
     .letter = 'h',
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct common_settings, help),
     .help = "show help for the program or a command"},
    {.name = "version",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct common_settings, version),
     .help = "print the version"},
    {},
};

static const struct gb_verb *find_verb(const char *name)
{
    for (size_t i = 0; i < VERB_COUNT; i++) {
        if (strcmp(verbs[i]->name, name) == 0) {
            return verbs[i];
        }
    }
    return NULL;
}

static void print_overview(FILE *out)
{
    (void)fputs("usage: goblin COMMAND OPERANDS [OPTIONS]\n\n"
                "    goblin serve\n"
                "    goblin put --server 127.0.0.1:8080 photo photo.jpg\n"
                "    goblin top 127.0.0.1:8080\n\n",
                out);
    for (size_t i = 0; i < VERB_COUNT; i++) {
        (void)fprintf(out, "  %-9s  %s\n", verbs[i]->name, verbs[i]->summary);
    }
    (void)fputs(
        "  memcached  Serves a store, accepting memcached's command line\n"
        "  help       Shows help for a command: goblin help COMMAND\n"
        "  version    Prints the version\n\n"
        "DIR is a store's directory, or one directory per drive: DIR1,DIR2.\n"
        "Exit codes: 0 success, 1 no such object or damage found, 2 usage error, 3 other error,\n"
        "            4 the value is damaged.\n",
        out);
}

static void print_common_options(FILE *out, const struct gb_verb *verb)
{
    const struct gb_option_group groups[] = {{"", verb->options, NULL},
                                             {"", gb_session_options, NULL}};
    (void)fputs("\nCommon options:\n", out);
    for (const char *const *name = verb->common; *name != NULL; name++) {
        const struct gb_option *row = gb_options_find(groups, GB_ARRAY_LEN(groups), *name);
        GB_ASSERT(row != NULL);
        gb_options_print_row(out, row);
    }
}

static void print_verb(FILE *out, const struct gb_verb *verb)
{
    (void)fprintf(out, "usage: goblin %s%s%s [OPTIONS]\n\n%s.\n", verb->name,
                  verb->operands[0] == '\0' ? "" : " ", verb->operands, verb->summary);
    if (verb->details != NULL) {
        (void)fprintf(out, "\n%s\n", verb->details);
    }
    if (verb->common != NULL) {
        print_common_options(out, verb);
    }
    gb_options_print(out, &(struct gb_option_group){"Options", verb->options, NULL}, 1);
    if (verb->supports_remote) {
        gb_options_print(
            out,
            &(struct gb_option_group){"Remote access (instead of DIR)", gb_remote_options, NULL},
            1);
    }
    if (verb->opens_store) {
        gb_options_print(out, &(struct gb_option_group){"Store options", gb_session_options, NULL},
                         1);
    }
    if (verb->configurable) {
        gb_options_print(out, &(struct gb_option_group){"Configuration", gb_config_options, NULL},
                         1);
    }
}

/* Returns the last part of a subcommand's name, which has the form "GROUP WORD". */
static const char *subcommand_word(const struct gb_verb *group, const struct gb_verb *subcommand)
{
    return subcommand->name + strlen(group->name) + 1;
}

static void print_subcommands(FILE *out, const struct gb_verb *group)
{
    (void)fprintf(out, "usage: goblin %s SUBCOMMAND OPERANDS [OPTIONS]\n\n%s.\n\n", group->name,
                  group->summary);
    for (const struct gb_verb *const *verb = group->subcommands; *verb != NULL; verb++) {
        (void)fprintf(out, "  %-9s  %s\n", subcommand_word(group, *verb), (*verb)->summary);
    }
    (void)fprintf(out,
                  "\n"
                  "Run goblin help %s SUBCOMMAND for details.\n",
                  group->name);
}

/* Returns the subcommand of `group` named `word`, or prints an error and returns NULL. */
static const struct gb_verb *find_subcommand(const struct gb_verb *group, const char *word)
{
    for (const struct gb_verb *const *verb = group->subcommands; *verb != NULL; verb++) {
        if (strcmp(subcommand_word(group, *verb), word) == 0) {
            return *verb;
        }
    }
    (void)gb_print_error(GB_EXIT_USAGE, "%s %s: no such subcommand; goblin help %s lists them",
                         group->name, word, group->name);
    return NULL;
}

static enum gb_exit help_group(const struct gb_verb *group, const char *word)
{
    if (word == NULL) {
        print_subcommands(stdout, group);
        return GB_EXIT_OK;
    }
    const struct gb_verb *verb = find_subcommand(group, word);
    if (verb == NULL) {
        return GB_EXIT_USAGE;
    }
    print_verb(stdout, verb);
    return GB_EXIT_OK;
}

/* Implements `goblin help [VERB [SUBCOMMAND]]`; `words` are the arguments after "help". */
static enum gb_exit help(int count, char **words)
{
    const char *name = count > 0 ? words[0] : NULL;
    if (name == NULL) {
        print_overview(stdout);
        return GB_EXIT_OK;
    }
    if (strcmp(name, "memcached") == 0) {
        gb_memcached_help(stdout);
        return GB_EXIT_OK;
    }
    const struct gb_verb *verb = find_verb(name);
    if (verb == NULL) {
        return gb_print_error(GB_EXIT_USAGE, "%s: no such command; goblin help lists them", name);
    }
    if (verb->subcommands != NULL) {
        return help_group(verb, count > 1 ? words[1] : NULL);
    }
    print_verb(stdout, verb);
    return GB_EXIT_OK;
}

static enum gb_exit version(void)
{
    (void)printf("goblin %s\n", GOBLIN_VERSION);
    return GB_EXIT_OK;
}

static enum gb_exit check_operands(const struct gb_verb *verb, int count, char *const *operands)
{
    if (count < verb->operands_min) {
        return gb_print_error(GB_EXIT_USAGE, "%s: too few operands; usage: goblin %s %s",
                              verb->name, verb->name, verb->operands);
    }
    if (verb->operands_max >= 0 && count > verb->operands_max) {
        return gb_print_error(GB_EXIT_USAGE,
                              "%s: too many operands, from '%s' on; usage: goblin %s %s%s[OPTIONS]",
                              verb->name, operands[verb->operands_max], verb->name, verb->operands,
                              verb->operands[0] == '\0' ? "" : " ");
    }
    return GB_EXIT_OK;
}

/* Checks the number of operands and runs the verb. Its options have already been parsed. */
static enum gb_exit check_and_run(const struct gb_verb *verb, const struct gb_verb_call *call)
{
    enum gb_exit code = check_operands(verb, call->operand_count, call->operands);
    if (code == GB_EXIT_OK) {
        return verb->run(call);
    }
    return code;
}

static void print_warning(const char *text)
{
    (void)gb_print_error(GB_EXIT_OK, "warning: %s", text);
}

static enum gb_exit delegate(const struct gb_verb *verb, int argc, char **argv, void *context);

static int set_presets(const struct gb_verb *verb, const struct gb_option_group *group,
                       struct goblin_error *error)
{
    int result = GOBLIN_OK;
    for (const char *const *at = verb->presets; result >= 0 && at != NULL && *at != NULL; at += 2) {
        result = gb_options_set(group, 1, at[0], at[1], GB_SOURCE_PRESET, error);
    }
    return result;
}

/* Loads the verb's and the store's options, which are groups[1] and groups[2], from the
 * configuration file and the environment. Then parses the command line again, because it takes
 * precedence. Returns the index of the first operand, or an error. */
static int apply_config(struct gb_config *config, const struct gb_option_group *groups,
                        size_t count, int argc, char **argv, struct goblin_error *error)
{
    const int result = gb_config_load(config, &groups[1], 2, error);
    if (result < 0) {
        return result;
    }
    const struct gb_option_syntax syntax = {.warn = print_warning};
    return gb_options_parse_with(groups, count, argc, argv, &syntax, error);
}

/* Parses the options of `verb` and runs it. argv[0] is the verb's name. `store` holds the store
 * options that preceded the verb on the command line. */
static enum gb_exit run_verb(const struct gb_verb *verb, struct gb_session_settings *store,
                             int argc, char **argv, void *context)
{
    struct common_settings common = {};
    void *settings = calloc(1, verb->settings_bytes + 1); /* + 1: never allocate zero bytes */
    if (settings == NULL) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s", verb->name, strerror(ENOMEM));
    }
    if (verb->set_defaults != NULL) {
        verb->set_defaults(settings);
    }
    store->busy_advice = verb->supports_remote ? ", or use --server if it is a server" : NULL;
    struct gb_config config = {.warn = print_warning};
    struct gb_client_server remote = {};
    const struct gb_option_group groups[] = {
        {"", common_options, &common},
        {"", verb->options, settings},
        {"", verb->opens_store ? gb_session_options : gb_verbs_no_options, store},
        {"", verb->configurable ? gb_config_options : gb_verbs_no_options, &config},
        {"", verb->supports_remote ? gb_remote_options : gb_verbs_no_options, &remote},
    };
    const size_t count = GB_ARRAY_LEN(groups);
    struct goblin_error error;
    int first = set_presets(verb, &groups[1], &error);
    if (first >= 0) {
        first = gb_options_parse(groups, count, argc, argv, false, &error);
    }
    if (first >= 0 && verb->configurable && !common.help && !common.version) {
        first = apply_config(&config, groups, count, argc, argv, &error);
    }
    enum gb_exit code = GB_EXIT_OK;
    if (first < 0) {
        code = gb_print_error(GB_EXIT_USAGE, "%s: %s", verb->name, error.text);
    } else if (common.help) {
        print_verb(stdout, verb);
    } else if (common.version) {
        code = version();
    } else {
        if (remote.address != NULL) {
            /* The address becomes the first operand, in the slot of an option that was already
             * parsed. */
            argv[--first] = remote.address;
        }
        code = check_and_run(verb, &(struct gb_verb_call){.store = store,
                                                          .settings = settings,
                                                          .config = &config,
                                                          .remote = &remote,
                                                          .operands = argv + first,
                                                          .operand_count = argc - first,
                                                          .delegate = delegate,
                                                          .context = context});
    }
    gb_config_free(&config);
    free(settings);
    return code;
}

static enum gb_exit delegate(const struct gb_verb *verb, int argc, char **argv, void *context)
{
    struct gb_session_settings store = gb_session_defaults;
    return run_verb(verb, &store, argc, argv, context);
}

/* Runs a subcommand of `group`. argv[0] is the name of the group, argv[1] that of the
 * subcommand. */
static enum gb_exit run_group(const struct gb_verb *group, struct gb_session_settings *store,
                              int argc, char **argv)
{
    struct goblin_error error;
    if (argc > 1 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0)) {
        return help_group(group, NULL);
    }
    if (group->check_support(&error) < 0) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s", group->name, error.text);
    }
    if (argc == 1) {
        print_subcommands(stderr, group);
        return GB_EXIT_USAGE;
    }
    const struct gb_verb *verb = find_subcommand(group, argv[1]);
    if (verb == NULL) {
        return GB_EXIT_USAGE;
    }
    return run_verb(verb, store, argc - 1, argv + 1, NULL);
}

/* Parses the options that precede the verb, then runs the verb. The commands help, version and
 * memcached are not in the table of verbs and are handled here. */
static enum gb_exit dispatch(int argc, char **argv)
{
    struct common_settings common = {};
    struct gb_session_settings store = gb_session_defaults;
    const struct gb_option_group groups[] = {
        {"", common_options, &common},
        {"", gb_session_options, &store},
    };
    struct goblin_error error;
    int first = gb_options_parse(groups, 2, argc, argv, true, &error);
    if (first < 0) {
        return gb_print_error(GB_EXIT_USAGE, "%s", error.text);
    }
    if (common.version) {
        return version();
    }
    if (common.help) {
        return help(argc - first, argv + first);
    }
    if (first == argc) {
        print_overview(stderr);
        return GB_EXIT_USAGE;
    }
    const char *name = argv[first];
    if (strcmp(name, "help") == 0) {
        return help(argc - first - 1, argv + first + 1);
    }
    if (strcmp(name, "version") == 0) {
        return version();
    }
    if (strcmp(name, "memcached") == 0) {
        if (first == 1) {
            return (enum gb_exit)gb_memcached_run(argc - first, argv + first);
        }
        return gb_print_error(GB_EXIT_USAGE, "%s: options go after the command", name);
    }
    const struct gb_verb *verb = find_verb(name);
    if (verb == NULL) {
        return gb_print_error(GB_EXIT_USAGE, "%s: no such command; goblin help lists them", name);
    }
    if (verb->subcommands != NULL) {
        if (first == 1) {
            return run_group(verb, &store, argc - first, argv + first);
        }
        return gb_print_error(GB_EXIT_USAGE, "%s: options go after the subcommand", name);
    }
    return run_verb(verb, &store, argc - first, argv + first, NULL);
}

int gb_command_run(int argc, char **argv)
{
    enum gb_exit code = dispatch(argc, argv);
    /* A reader that stops early is not an error. The stream does not keep the errno of an earlier
     * write, so the descriptor is examined too. */
    int cause = fflush(stdout) != 0 ? errno : 0;
    if (code == GB_EXIT_OK && ferror(stdout) != 0 && cause != EPIPE &&
        !gb_sink_stdout_is_closed()) {
        code = gb_print_error(GB_EXIT_ERROR, "standard output: %s",
                              cause != 0 ? strerror(cause) : "a write failed, so it is incomplete");
    }
    return (int)code;
}
