/*
 * A session is a store that is open for the duration of one verb. This module takes the store's
 * directories from the operand and its options from the command line, and turns its errors into
 * messages.
 */
#ifndef GB_CLI_SESSION_H
#define GB_CLI_SESSION_H

#include <goblin/goblin.h>

#include "base/options.h"
#include "cli/util/diagnostics.h"

#define GB_SESSION_DIRS_MAX 64u

/* The options that are common to all verbs that open a store. */
struct gb_session_settings {
    uint64_t memory_bytes; /* 0: the default of the library, or of the server */
    const char *heads_dir;
    bool degraded;
    int io;        /* enum goblin_io */
    int caching;   /* enum goblin_caching */
    int residency; /* enum goblin_residency */
    int log;       /* enum goblin_log_level */
    int admit;     /* enum goblin_admit */
    int index;     /* position in "hashed|packed"; -1: not given */
    uint64_t write_budget_day_bytes;
    uint64_t link_rate_bps;
    const char *busy_advice; /* added to the error about a store that is in use; may be NULL */
};

extern const struct gb_option gb_session_options[];
extern const struct gb_session_settings gb_session_defaults;

/* Returns the index that --index selects, or GOBLIN_INDEX_DEFAULT if it was not given. */
enum goblin_index gb_session_index(const struct gb_session_settings *settings);

struct gb_session {
    struct goblin *store;
    const char *name; /* the operand: "DIR" or "DIR,DIR2" */
    /* A copy of `name`, split in place; `dirs` points into it. */
    char *dirs_text;
    const char *dirs[GB_SESSION_DIRS_MAX];
    size_t dir_count;
    enum goblin_log_level log;
};

/* Opens the store whose directories are listed in `name`, separated by commas. `options` holds only
 * the verb's own choices (read_only, create and the settings of a new store); the rest comes from
 * `settings`. Returns GB_EXIT_OK, or prints the error and returns its exit code; the session is
 * then closed. */
enum gb_exit gb_session_open(struct gb_session *session, const char *name,
                             const struct gb_session_settings *settings,
                             const struct goblin_options *options);

/* Like gb_session_open, but returns the result of goblin_open and leaves it to the caller to print
 * `error`. */
int gb_session_try_open(struct gb_session *session, const char *name,
                        const struct gb_session_settings *settings,
                        const struct goblin_options *options, struct goblin_error *error);

/* Completes `options` with the directories and `settings`, but opens nothing. This is for library
 * calls that open the store themselves, such as goblin_check. The pointers in `options` are valid
 * until gb_session_release. */
int gb_session_prepare(struct gb_session *session, const char *name,
                       const struct gb_session_settings *settings, struct goblin_options *options,
                       struct goblin_error *error);
void gb_session_release(struct gb_session *session);

/* Finishes or undoes an interrupted resize, which a read-only open reports as -EINPROGRESS. */
int gb_session_recover_resize(const struct goblin_options *options, struct goblin_error *error);

/* Prints an error of gb_session_try_open with its remedy, and returns the exit code. */
enum gb_exit gb_session_print_open_error(int rc, const struct goblin_error *error);

/* Closes the store and returns `code`. If the close fails, the last writes did not reach the disk:
 * prints the error and returns GB_EXIT_ERROR instead. Safe on a session that is not open. */
enum gb_exit gb_session_close(struct gb_session *session, enum gb_exit code);

/* Prints "goblin: DIR: operation 'key': reason; remedy" for the error `rc`, and returns
 * GB_EXIT_ERROR. `key` may be NULL. Threads: any. */
enum gb_exit gb_session_print_error(const struct gb_session *session, const char *operation,
                                    const struct goblin_slice *key, int rc);

/* Returns a copy of `error` in which a rejected field of goblin_options is replaced by its
 * command-line flag. `size_flag` is the flag that sets the store's size in the calling command. */
struct goblin_error gb_session_field_to_flag(int rc, const struct goblin_error *error,
                                             const char *size_flag);

#endif
