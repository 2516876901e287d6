/*
 * Table-driven option parsing. One row holds an option's name, its kind of value, its destination
 * and its help text, so the parser and the help cannot disagree.
 *
 * A row writes one member of a settings struct, which the caller first zeroes or fills with
 * defaults. A group is a table together with the struct that it writes. A subcommand may combine
 * several groups.
 */
#ifndef GB_BASE_OPTIONS_H
#define GB_BASE_OPTIONS_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <goblin/error.h>

/* Each comment gives the type of the member that a row of this kind writes. */
enum gb_option_kind {
    GB_OPTION_FLAG,     /* bool */
    GB_OPTION_TEXT,     /* const char *, borrowed from argv */
    GB_OPTION_SIZE,     /* uint64_t bytes, "100G" */
    GB_OPTION_DURATION, /* int64_t ms, "1h" */
    GB_OPTION_COUNT,    /* uint64_t, plain decimal */
    GB_OPTION_CHOICE,   /* int: the position of the word in `value`, from 0 */
    GB_OPTION_LIST,     /* struct gb_option_list: may be given several times */
    GB_OPTION_NAME,     /* as TEXT, but not empty */
    GB_OPTION_RATE,     /* uint64_t bits per second, "937mbit" */
    GB_OPTION_REAL,     /* double */
    GB_OPTION_CUSTOM,   /* the row's `take` function parses and stores the value */
    GB_OPTION_HELP,     /* no value and no member: ends the parsing */
};

/* The origin of a value. A later source overrides an earlier one, and replaces a list as a
 * whole. */
enum gb_option_source {
    GB_SOURCE_DEFAULT = 0,
    GB_SOURCE_PRESET, /* an option of a verb that runs this one */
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
    size_t offset; /* of the member in the settings struct */
    /* The argument's name in the help. For a choice, the allowed words: "auto|sync". */
    const char *value;
    /* The minimum and maximum of a size, duration, count or rate. A maximum (`most`) of 0 means no
     * limit. */
    uint64_t least;
    uint64_t most;
    double real_least; /* the minimum and maximum of a real; both always apply */
    double real_most;
    /* If not 0, the count or real is a time in this unit, and may also be written as a duration
     * such as "5s". */
    uint64_t unit_ns;
    const char *help;
    const char *topic; /* if set, the help starts a new section with this title at the row */
    /* Parses and stores the value of a GB_OPTION_CUSTOM. Returns 0, or a negative code with the
     * reason in `error`; the reason omits the option's name. */
    int (*take)(void *settings, const char *text, struct goblin_error *error);
};

/* Define a row that writes `field_` of struct `type_`. GB_OPTION_LIMITED also sets the minimum and
 * maximum. */
#define GB_OPTION_ROW(kind_, name_, type_, field_, value_, help_)                                  \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_##kind_, .offset = offsetof(struct type_, field_),      \
        .value = (value_), .help = (help_)                                                         \
    }
#define GB_OPTION_LIMITED(kind_, name_, type_, field_, min_, max_, value_, help_)                  \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_##kind_, .offset = offsetof(struct type_, field_),      \
        .least = (uint64_t)(min_), .most = (uint64_t)(max_), .real_least = (double)(min_),         \
        .real_most = (double)(max_), .value = (value_), .help = (help_)                            \
    }

/* Defines a row for a count or real that is a time, in units of `unit_ns_`. */
#define GB_OPTION_TIME(kind_, name_, type_, field_, unit_ns_, min_, max_, help_)                   \
    {                                                                                              \
        .name = (name_), .kind = GB_OPTION_##kind_, .offset = offsetof(struct type_, field_),      \
        .least = (uint64_t)(min_), .most = (uint64_t)(max_), .real_least = (double)(min_),         \
        .real_most = (double)(max_), .unit_ns = (unit_ns_), .value = "TIME", .help = (help_)       \
    }
#define GB_OPTION_SECOND      UINT64_C(1000000000)
#define GB_OPTION_MILLISECOND UINT64_C(1000000)

struct gb_option_group {
    const char *title; /* the heading of these options in the help */
    const struct gb_option *options;
    void *settings;
};

#define GB_OPTIONS_MAX 128u

enum gb_option_problem {
    GB_PROBLEM_UNKNOWN, /* or an ambiguous abbreviation */
    GB_PROBLEM_MISSING_VALUE,
    GB_PROBLEM_UNWANTED_VALUE,
    GB_PROBLEM_MALFORMED,
    GB_PROBLEM_OVERFLOW,
    GB_PROBLEM_BELOW,
    GB_PROBLEM_ABOVE,  /* for a list: too many items */
    GB_PROBLEM_CUSTOM, /* `take` has written the reason into the error */
};

/* The reason why an argument was rejected. */
struct gb_option_rejection {
    enum gb_option_problem problem;
    const struct gb_option *row; /* NULL for an unknown option */
    const char *text;            /* the value; for the first three problems, the whole argument */
    char letter;                 /* the letter of an unknown short option, else 0 */
    const char *command;         /* argv[0]; NULL outside of a command line */
    const char *similar; /* for an unknown option: the name that was probably meant, or NULL */
};

/* How a program reads its command line. All zero is getopt_long's own behaviour. */
struct gb_option_syntax {
    bool stop_at_operand; /* stop at the first operand; for options that precede a subcommand */
    /* An abbreviation that matches several options selects the first, provided that all of them
     * take a value or none does. Rows must have no letters, and `explain` must be set; it gets no
     * row for the first three problems. */
    bool first_match_wins;
    /* Writes the message for a rejection. NULL selects gb_options_explain. */
    void (*explain)(const struct gb_option_rejection *rejection, struct goblin_error *error);
    /* Gets a warning for each text option that the command line gives again with another value. May
     * be NULL. */
    void (*warn)(const char *text);
};

/*
 * Parses argv from index 1 on, and moves the operands after the options. Lists that an earlier call
 * filled are reset. Returns the index of the first operand, 0 on an option of kind GB_OPTION_HELP,
 * or GOBLIN_EOPTION with a message.
 *
 * Threads: one at a time, because getopt_long has global state.
 */
int gb_options_parse_with(const struct gb_option_group *groups, size_t group_count, int argc,
                          char **argv, const struct gb_option_syntax *syntax,
                          struct goblin_error *error);

/* Like gb_options_parse_with, with the default syntax and messages. */
int gb_options_parse(const struct gb_option_group *groups, size_t group_count, int argc,
                     char **argv, bool stop_at_operand, struct goblin_error *error);

/* Returns the row with that long name, or NULL. */
const struct gb_option *gb_options_find(const struct gb_option_group *groups, size_t group_count,
                                        const char *name);

/* Returns the option name of which `name` (up to any '=') is probably a misspelling, or NULL. */
const char *gb_options_suggest(const struct gb_option_group *groups, size_t group_count,
                               const char *name);

/* Sets the option called `name` from `text`, which must outlive the settings. A flag takes "yes" or
 * "no". Returns GOBLIN_OK, GOBLIN_MISS if no group has the option, or GOBLIN_EOPTION with a
 * message. */
int gb_options_set(const struct gb_option_group *groups, size_t group_count, const char *name,
                   const char *text, enum gb_option_source source, struct goblin_error *error);

/* Writes the default message for a rejection, which names the option, the limit and the remedy. */
void gb_options_explain(const struct gb_option_rejection *rejection, struct goblin_error *error);

/* Prints the help for the options. */
void gb_options_print(FILE *out, const struct gb_option_group *groups, size_t group_count);
void gb_options_print_row(FILE *out, const struct gb_option *row);
/* Prints an option's description from `column` on, in lines of at most 100 columns. The current
 * line has `used` columns already. */
void gb_options_print_help(FILE *out, int used, int column, const char *text);

#endif
