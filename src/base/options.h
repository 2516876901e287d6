/*
 * Option tables: one row says what an option is called, what it takes, where it goes and how the
 * help explains it, so that the parser and the help text cannot disagree.
 *
 * A row writes one member of a settings struct, which the caller zeroes first (or fills with
 * defaults). A group is a table with the struct it writes; a subcommand may combine several.
 */
#ifndef GB_BASE_OPTIONS_H
#define GB_BASE_OPTIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <goblin/error.h>

enum gb_option_kind {
    GB_OPTION_FLAG,     /* bool */
    GB_OPTION_TEXT,     /* const char *, borrowed from argv */
    GB_OPTION_SIZE,     /* uint64_t bytes, "100G" */
    GB_OPTION_DURATION, /* int64_t ms, "1h" */
    GB_OPTION_COUNT,    /* uint64_t, plain decimal */
    GB_OPTION_CHOICE,   /* int: which word of `value`, from 0 */
    GB_OPTION_LIST,     /* struct gb_option_list: may be given several times */
    GB_OPTION_NAME,     /* as TEXT, but not empty */
    GB_OPTION_RATE,     /* uint64_t bits per second, "937mbit" */
    GB_OPTION_REAL,     /* double */
    GB_OPTION_CUSTOM,   /* the row's `take` parses and stores it */
    GB_OPTION_HELP,     /* no value and no member: ends the parsing */
};

/* Where a value comes from. A later source overrides an earlier one, lists as a whole. */
enum gb_option_source {
    GB_SOURCE_DEFAULT = 0,
    GB_SOURCE_FILE,
    GB_SOURCE_ENVIRONMENT,
    GB_SOURCE_COMMAND,
};

#define GB_OPTION_LIST_MAX 16u

struct gb_option_list {
    const char *items[GB_OPTION_LIST_MAX]; /* borrowed */
    unsigned count;
    enum gb_option_source source;
};

struct gb_option {
    const char *name; /* the long name; NULL ends a table */
    char letter;      /* the short name, or 0 */
    enum gb_option_kind kind;
    size_t offset;     /* of the member in the settings struct */
    const char *value; /* the argument's name in the help; of a choice its words: "auto|sync" */
    uint64_t least;    /* of a size, duration, count or rate; `most` 0: no limit */
    uint64_t most;
    double real_least; /* of a real; both always apply */
    double real_most;
    uint64_t unit_ns; /* of a count or real that is a time: it may be written as a duration too */
    const char *help;
    const char *topic; /* if set, the help starts a new section with this title at the row */
    /* Returns 0, or a negative code with the reason (without the option's name) in `error`. */
    int (*take)(void *settings, const char *text, struct goblin_error *error);
};

/* Rows that write `field_` of struct `type_`, the second between limits. */
#define GB_OPTION_ROW(kind_, name_, type_, field_, value_, help_)                                  \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_##kind_, .offset = offsetof(struct type_, field_),      \
        .value = (value_), .help = (help_)                                                         \
    }
#define GB_OPTION_LIMITED(kind_, name_, type_, field_, least_, most_, value_, help_)               \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_##kind_, .offset = offsetof(struct type_, field_),      \
        .least = (uint64_t)(least_), .most = (uint64_t)(most_), .real_least = (double)(least_),    \
        .real_most = (double)(most_), .value = (value_), .help = (help_)                           \
    }

/* A count or real that is a time in `unit_ns_`. */
#define GB_OPTION_TIME(kind_, name_, type_, field_, unit_ns_, least_, most_, help_)                \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_##kind_, .offset = offsetof(struct type_, field_),      \
        .least = (uint64_t)(least_), .most = (uint64_t)(most_), .real_least = (double)(least_),    \
        .real_most = (double)(most_), .unit_ns = (unit_ns_), .value = "TIME", .help = (help_)      \
    }
#define GB_OPTION_SECOND      UINT64_C(1000000000)
#define GB_OPTION_MILLISECOND UINT64_C(1000000)

struct gb_option_group {
    const char *title; /* over the options in the help */
    const struct gb_option *options;
    void *settings;
};

#define GB_OPTIONS_MAX 96u

enum gb_option_problem {
    GB_PROBLEM_UNKNOWN, /* or an ambiguous abbreviation */
    GB_PROBLEM_MISSING_VALUE,
    GB_PROBLEM_UNWANTED_VALUE,
    GB_PROBLEM_MALFORMED,
    GB_PROBLEM_OVERFLOW,
    GB_PROBLEM_BELOW,
    GB_PROBLEM_ABOVE,  /* of a list: too many items */
    GB_PROBLEM_CUSTOM, /* `take` has put its reason into the error */
};

/* Why an argument was rejected. */
struct gb_option_rejection {
    enum gb_option_problem problem;
    const struct gb_option *row; /* NULL for an unknown option */
    const char *text;            /* the value, or for the first three problems the argument */
    char letter;                 /* of an unknown short option, else 0 */
    const char *command;         /* argv[0]; NULL outside of a command line */
    const char *similar;         /* of an unknown option: the name probably meant, or NULL */
};

/* How a program reads its command line. All zero is getopt_long's own behaviour. */
struct gb_option_syntax {
    bool stop_at_operand; /* for options in front of a subcommand */
    /* An abbreviation that fits several options means the first, provided that all of them take a
     * value or none does. Rows must have no letters, and `explain` must be set: it gets no row
     * for the first three problems. */
    bool first_match_wins;
    /* Words a rejection; NULL: the default messages. */
    void (*explain)(const struct gb_option_rejection *rejection, struct goblin_error *error);
};

/* Parses argv[1…]; operands are moved behind the options. Lists that an earlier call filled are
 * reset. Returns the index of the first operand, 0 at an option of kind GB_OPTION_HELP, or
 * GOBLIN_EOPTION, explained. Threads: one at a time (getopt_long). */
int gb_options_parse_with(const struct gb_option_group *groups, size_t group_count, int argc,
                          char **argv, const struct gb_option_syntax *syntax,
                          struct goblin_error *error);

/* The same with the default syntax and messages. */
int gb_options_parse(const struct gb_option_group *groups, size_t group_count, int argc,
                     char **argv, bool stop_at_operand, struct goblin_error *error);

/* The row called `name`, or NULL. */
const struct gb_option *gb_options_find(const struct gb_option_group *groups, size_t group_count,
                                        const char *name);

/* The name of which `name`, up to any =, is probably a misspelling; or NULL. */
const char *gb_options_suggest(const struct gb_option_group *groups, size_t group_count,
                               const char *name);

/* Sets the option called `name` from a text that outlives the settings; a flag takes yes or no.
 * Returns GOBLIN_OK, GOBLIN_MISS if no group has it, or GOBLIN_EOPTION, explained. */
int gb_options_set(const struct gb_option_group *groups, size_t group_count, const char *name,
                   const char *text, enum gb_option_source source, struct goblin_error *error);

/* The default message for a rejection: the option, the limit and the remedy. */
void gb_options_explain(const struct gb_option_rejection *rejection, struct goblin_error *error);

void gb_options_print(FILE *out, const struct gb_option_group *groups, size_t group_count);

#endif
