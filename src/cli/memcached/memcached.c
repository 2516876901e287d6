/*
 * Parses memcached's command line with getopt_long and a table of options, and prints the help text
 * from the same table. See memcached.h.
 */
#include <errno.h>
#include <getopt.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/units.h"
#include "cli/memcached/memcached_parse.h"

#define MIN_MEGABYTES 16
#define MAX_MEGABYTES (1 << 20)

/* The getopt_long codes of the options without a letter. */
enum { LONG_ONLY = 256, TEST_CLOCK = LONG_ONLY, ADMIN, OPEN };

/* How an option is applied. TEXT, COUNT and FLAG store a value at the row's `offset`. */
enum effect {
    EFFECT_PORT,
    EFFECT_LISTEN,
    EFFECT_TEXT,  /* const char * */
    EFFECT_COUNT, /* unsigned, above 0 */
    EFFECT_FLAG,  /* bool */
    EFFECT_MASK,
    EFFECT_BACKLOG,
    EFFECT_ITERATION,
    EFFECT_MEMORY, /* in megabytes */
    EFFECT_ITEM,
    EFFECT_VERBOSE,
    EFFECT_PROTOCOL,
    EFFECT_EXTENDED,
    /* The options with the remaining effects are ignored with a warning. Their values are still
     * validated as memcached validates them. */
    EFFECT_IGNORED,
    EFFECT_UDP,
    EFFECT_FACTOR,
    EFFECT_CHUNK,
    EFFECT_NAPI,
};

/* One of memcached's options. */
struct memcached_option_row {
    int letter;
    const char *name;
    const char *value; /* the value's name in the help; NULL: the option has no value */
    enum effect effect;
    size_t offset;
    const char *help; /* for an ignored option: the reason, shown in the warning */
};

#define AT(member) offsetof(struct gb_memcached_settings, member)

static const struct memcached_option_row rows[] = {
    {'p', "port", "num", EFFECT_PORT, 0, "TCP port to listen on (default: 11211, -1: any, 0: off)"},
    {'s', "unix-socket", "file", EFFECT_TEXT, AT(unix_path),
     "unix socket to listen on (disables network support)"},
    {'a', "unix-mask", "mask", EFFECT_MASK, 0,
     "access mask for the unix socket, in octal (default: 700)"},
    {'A', "enable-shutdown", NULL, EFFECT_FLAG, AT(shutdown), "enable the shutdown command"},
    {'l', "listen", "addr", EFFECT_LISTEN, 0,
     "addresses, comma-separated, with optional ports (default: all);\n"
     "    notls:<addr> disables TLS for one address"},
    {'d', "daemon", NULL, EFFECT_FLAG, AT(daemon), "run as a daemon"},
    {'r', "enable-coredumps", NULL, EFFECT_FLAG, AT(core_dumps), "maximize core file limit"},
    {'u', "user", "user", EFFECT_TEXT, AT(user), "assume identity of <user> (only as root)"},
    {'m', "memory-limit", "num", EFFECT_MEMORY, 0, "memory in megabytes (default: 64)"},
    {'M', "disable-evictions", NULL, EFFECT_FLAG, AT(no_evict),
     "return an error when the store is full instead of evicting"},
    {'c', "conn-limit", "num", EFFECT_COUNT, AT(connections),
     "max simultaneous connections (default: 1024)"},
    {'k', "lock-memory", NULL, EFFECT_FLAG, AT(lock_memory), "lock down all paged memory"},
    {'v', "verbose", NULL, EFFECT_VERBOSE, 0, "log warnings; -vv logs events too"},
    {'h', "help", NULL, EFFECT_FLAG, AT(help), "print this help and exit"},
    {'V', "version", NULL, EFFECT_FLAG, AT(version), "print version and exit"},
    {'i', "license", NULL, EFFECT_FLAG, AT(license), "print the license and exit"},
    {'P', "pidfile", "file", EFFECT_TEXT, AT(pid_file), "save PID in <file>"},
    {'t', "threads", "num", EFFECT_COUNT, AT(threads),
     "number of threads to use (default: one per core)"},
    {'R', "max-reqs-per-event", "num", EFFECT_ITERATION, 0,
     "requests per connection before yielding to others (default: 20)"},
    {'b', "listen-backlog", "num", EFFECT_BACKLOG, 0,
     "set the backlog queue limit (default: 1024)"},
    {'B', "protocol", "name", EFFECT_PROTOCOL, 0, "ascii, binary or auto (default: auto)"},
    {'I', "max-item-size", "num", EFFECT_ITEM, 0,
     "max item size (default: 1m, min: 1k, max: 1024m)"},
    {'F', "disable-flush-all", NULL, EFFECT_FLAG, AT(no_flush), "disable flush_all command"},
    {'X', "disable-dumping", NULL, EFFECT_FLAG, AT(no_dump),
     "disable stats cachedump and lru_crawler metadump"},
    {'W', "disable-watch", NULL, EFFECT_FLAG, AT(no_watch), "disable watch commands"},
    {'Y', "auth-file", "file", EFFECT_TEXT, AT(auth_file), "authenticate clients: lines user:pass"},
    {'S', "enable-sasl", NULL, EFFECT_FLAG, AT(sasl),
     "binary protocol only, with SASL PLAIN; needs -Y or MEMCACHED_SASL_PWDB"},
    {'e', "memory-file", "file", EFFECT_TEXT, AT(memory_file),
     "keep the items over restarts: at ext_path, or else in <file>.goblin"},
    {'Z', "enable-ssl", NULL, EFFECT_FLAG, AT(tls), "TLS on TCP ports; needs -o ssl_chain_cert"},
    {'o', "extended", "list", EFFECT_EXTENDED, 0,
     "comma separated list of\n"
     "    ext_path=<dir>:<size>  the store; several: one per drive\n"
     "                           (default: a temporary directory)\n"
     "    admin=<addr>           the same as --admin\n"
     "    no_create              fail if there is no store at ext_path\n"
     "    durability=<level>     acknowledge at once (none, the default), after the write\n"
     "                           (written) or after fdatasync (synced)\n"
     "    index=<kind>           hashed (faster) or packed (more items in the same RAM)\n"
     "                           (default: what the store last had, at first hashed)\n"
     "    max_downtime=<sec>     keep the items over a restart that takes no longer\n"
     "                           (default: 0; with -e, no limit)\n"
     "    maxconns_fast          close connections beyond -c instead of letting them wait\n"
     "    idle_timeout=<sec>     timeout for idle connections (default: 0, none)\n"
     "    ssl_chain_cert=<file>  certificate chain, PEM\n"
     "    ssl_key=<file>         its key, PEM or DER, if that is not in the same file\n"
     "    ssl_ca_cert=<file>     authorities for clients' certificates, PEM\n"
     "    ssl_verify_mode=<num>  clients' certificates: 0 none, 1 asked for, 2 or 3 required\n"
     "    ssl_min_version=<num>  3: TLS 1.3 only; else 1.2 too"},
    {ADMIN, "admin", "addr", EFFECT_TEXT, AT(admin),
     "serve metrics, status and health over HTTP; a bare port is on 127.0.0.1"},
    {OPEN, "open", "listener", EFFECT_TEXT, AT(open),
     "admin: let anyone who can reach --admin list and purge keys"},
    {TEST_CLOCK, "test-clock", NULL, EFFECT_FLAG, AT(test_clock),
     "for tests: let the debugtime command move the expiry clock"},
    {'U', "udp-port", "num", EFFECT_UDP, 0, "UDP is not supported"},
    {'C', "disable-cas", NULL, EFFECT_IGNORED, 0, "every object has a version"},
    {'f', "slab-growth-factor", "num", EFFECT_FACTOR, 0, "there are no slab classes"},
    {'n', "slab-min-size", "bytes", EFFECT_CHUNK, 0, "there are no slab classes"},
    {'L', "enable-largepages", NULL, EFFECT_IGNORED, 0, "memory is mapped on demand"},
    {'D', "delimiter", "char", EFFECT_IGNORED, 0, "there are no per-prefix statistics"},
    {'N', "napi-ids", "num", EFFECT_NAPI, 0, "connections are balanced by count"},
};
enum { ROWS = GB_ARRAY_LEN(rows) };

/* ---- values -------------------------------------------------------------------------------- */

/* One option from the command line, with the context needed to apply it. */
struct option_arg {
    struct gb_memcached_settings *settings;
    const struct memcached_option_row *row;
    char label[3]; /* such as "-m", for messages */
    char *text;    /* the value; empty if there is none */
    struct goblin_error *error;
};

static int parse_number(const struct option_arg *arg, int base)
{
    return gb_memcached_parse_number(arg->settings, arg->label, arg->text, base);
}

/* Reports an invalid value and records the process's exit code. Returns GOBLIN_EOPTION. */
static int reject_value(const struct option_arg *arg, int exit_code)
{
    arg->settings->exit_code = exit_code;
    return gb_explain_option(arg->error, "%s %s: not a valid value for --%s", arg->label, arg->text,
                             arg->row->name);
}

/* Copies `value` into the field of the settings at the row's offset. */
static void store_field(const struct option_arg *arg, const void *value, size_t len)
{
    memcpy((char *)arg->settings + arg->row->offset, value, len);
}

/* Validates an ignored option and warns about it. -U 0 gets no warning, because it turns UDP
 * off. */
static int apply_ignored(const struct option_arg *arg)
{
    enum effect effect = arg->row->effect;
    long number = strtol(arg->text, NULL, 10);
    if (effect == EFFECT_UDP && number > 65535) {
        return reject_value(arg, EX_USAGE);
    }
    if (effect == EFFECT_FACTOR && strtod(arg->text, NULL) <= 1.0) {
        return gb_explain_option(arg->error, "Factor must be greater than 1");
    }
    if (effect == EFFECT_CHUNK && number == 0) {
        return gb_explain_option(arg->error, "Chunk size must be greater than 0");
    }
    if (effect == EFFECT_NAPI && number <= 0) {
        return reject_value(arg, EXIT_FAILURE);
    }
    if (effect != EFFECT_UDP || number != 0) {
        gb_memcached_warn(arg->settings, "%s is ignored: %s", arg->label, arg->row->help);
    }
    return GOBLIN_OK;
}

static int apply_item_size(const struct option_arg *arg)
{
    uint64_t bytes = gb_memcached_parse_size(arg->settings, arg->label, arg->text);
    arg->settings->item_bytes = bytes;
    if (bytes < GB_KIB || bytes > GB_GIB) {
        return reject_value(arg, EX_USAGE);
    }
    return GOBLIN_OK;
}

/* Applies -m, whose value is in megabytes. A value out of range is clamped, and a negative one is
 * ignored, each with a warning. */
static int apply_memory(const struct option_arg *arg)
{
    struct gb_memcached_settings *settings = arg->settings;
    char *unit = NULL;
    long long megabytes = strtoll(arg->text, &unit, 10);
    if (unit == arg->text) {
        return reject_value(arg, EX_USAGE);
    }
    /* memcached ignores the unit, so warn unless it changes nothing. */
    uint64_t bytes = 0;
    if (*unit != '\0' &&
        (gb_units_parse_size(arg->text, &bytes) != 0 || bytes != (uint64_t)megabytes * GB_MIB)) {
        gb_memcached_warn(settings, "-m: \"%s\" is read as %lld megabytes", arg->text, megabytes);
    }
    if (megabytes < 0) {
        gb_memcached_warn(settings, "-m %s is ignored: memory always has a limit", arg->text);
        return GOBLIN_OK;
    }
    if (megabytes < MIN_MEGABYTES || megabytes > MAX_MEGABYTES) {
        bool low = megabytes < MIN_MEGABYTES;
        megabytes = low ? MIN_MEGABYTES : MAX_MEGABYTES;
        gb_memcached_warn(settings, "-m %s: %s; using %lld", arg->text,
                          low ? "below the minimum" : "above the maximum", megabytes);
    }
    settings->memory_bytes = (uint64_t)megabytes * GB_MIB;
    settings->memory_given = true;
    return GOBLIN_OK;
}

static int apply_count(const struct option_arg *arg)
{
    int number = parse_number(arg, 10);
    store_field(arg, &(unsigned){(unsigned)number}, sizeof(unsigned));
    if (arg->row->offset == AT(connections)) {
        arg->settings->connections_given = true;
    }
    if (number > 0) {
        return GOBLIN_OK;
    }
    return reject_value(arg, EXIT_FAILURE);
}

/* Applies -b or -R. memcached accepts numbers below 1 for these, which are useless, so *out keeps
 * its value after a warning. -R 0 is an error. */
static int apply_tuning(const struct option_arg *arg, unsigned *out)
{
    int number = parse_number(arg, 10);
    if (number == 0 && arg->row->effect == EFFECT_ITERATION) {
        return reject_value(arg, EXIT_FAILURE);
    }
    if (number > 0) {
        *out = (unsigned)number;
    } else {
        gb_memcached_warn(arg->settings, "%s %s is ignored: using %u", arg->label, arg->text, *out);
    }
    return GOBLIN_OK;
}

static int apply_port(const struct option_arg *arg)
{
    int port = parse_number(arg, 10);
    arg->settings->port = port;
    if (port < -1 || port > 65535) {
        return reject_value(arg, EX_USAGE);
    }
    return GOBLIN_OK;
}

static int apply_protocol(const struct option_arg *arg)
{
    static const char *const names[] = {[GB_MEMCACHE_AUTO] = "auto",
                                        [GB_MEMCACHE_ASCII] = "ascii",
                                        [GB_MEMCACHE_BINARY] = "binary"};
    for (unsigned i = GB_MEMCACHE_AUTO; i <= GB_MEMCACHE_BINARY; i++) {
        if (strcmp(arg->text, names[i]) == 0) {
            arg->settings->binding = (enum gb_memcache_binding)i;
            arg->settings->binding_given = true;
            return GOBLIN_OK;
        }
    }
    return reject_value(arg, EX_USAGE);
}

static int apply_option(const struct option_arg *arg)
{
    struct gb_memcached_settings *settings = arg->settings;
    switch (arg->row->effect) {
    case EFFECT_PORT:
        return apply_port(arg);
    case EFFECT_LISTEN:
        return gb_memcached_listen_parse(settings, arg->text, arg->error);
    case EFFECT_TEXT:
        store_field(arg, (const void *)&arg->text, sizeof(const char *));
        return GOBLIN_OK;
    case EFFECT_COUNT:
        return apply_count(arg);
    case EFFECT_FLAG:
        store_field(arg, &(bool){true}, sizeof(bool));
        return GOBLIN_OK;
    case EFFECT_MASK:
        settings->unix_mode = (unsigned)parse_number(arg, 8) & 0777;
        return GOBLIN_OK;
    case EFFECT_BACKLOG:
        return apply_tuning(arg, &settings->backlog);
    case EFFECT_ITERATION:
        return apply_tuning(arg, &settings->iteration_commands);
    case EFFECT_MEMORY:
        return apply_memory(arg);
    case EFFECT_ITEM:
        return apply_item_size(arg);
    case EFFECT_VERBOSE:
        settings->verbose++;
        return GOBLIN_OK;
    case EFFECT_PROTOCOL:
        return apply_protocol(arg);
    case EFFECT_EXTENDED:
        return gb_memcached_extended_parse(settings, arg->text, arg->error);
    default:
        return apply_ignored(arg);
    }
}

/* ---- the command line ---------------------------------------------------------------------- */

static const struct memcached_option_row *find_row(int letter)
{
    for (size_t i = 0; i < ROWS; i++) {
        if (rows[i].letter == letter) {
            return &rows[i];
        }
    }
    return NULL;
}

/* The option tables for getopt_long. */
struct grammar {
    struct option longs[ROWS + 3];
    char letters[2 * ROWS + 2];
};

/* Builds the tables for getopt_long from `rows`. */
static void build_grammar(struct grammar *grammar)
{
    *grammar = (struct grammar){.letters = ":"};
    size_t len = 1;
    for (size_t i = 0; i < ROWS; i++) {
        const struct memcached_option_row *row = &rows[i];
        int has_arg = no_argument;
        if (row->value != NULL) {
            has_arg = required_argument;
        } else if (row->effect == EFFECT_VERBOSE) {
            has_arg = optional_argument;
        }
        grammar->longs[i] =
            (struct option){.name = row->name, .has_arg = has_arg, .val = row->letter};
        if (row->letter < LONG_ONLY) {
            grammar->letters[len++] = (char)row->letter;
        }
        if (row->letter < LONG_ONLY && has_arg == required_argument) {
            grammar->letters[len++] = ':';
        }
    }
    /* In memcached, --t abbreviates --threads and --a --auth-file. Our own options would make them
     * ambiguous, so add them explicitly. */
    grammar->longs[ROWS] = (struct option){.name = "t", .has_arg = required_argument, .val = 't'};
    grammar->longs[ROWS + 1] =
        (struct option){.name = "a", .has_arg = required_argument, .val = 'Y'};
}

/* Applies each option in settings->words. Stops at the first error, and at -h, -V or -i. */
static int parse_words(struct gb_memcached_settings *settings, int argc, struct goblin_error *error)
{
    char **words = settings->words;
    struct grammar grammar;
    build_grammar(&grammar);
    opterr = 0;
    optind = 0;
    int result = GOBLIN_OK;
    while (result >= 0) {
        const int letter = getopt_long(argc, words, grammar.letters, grammar.longs, NULL);
        if (letter == -1) {
            break;
        }
        char none[] = "";
        const struct option_arg arg = {
            .settings = settings,
            .row = find_row(letter),
            .label = {'-', (char)letter},
            /* If "-m 64" is passed as one word, the value starts with a blank. */
            .text = optarg != NULL ? gb_memcached_trim(optarg) : none,
            .error = error,
        };
        /* The exit code if this option is rejected, unless its handler sets another. */
        settings->exit_code = EXIT_FAILURE;
        if (arg.row != NULL) {
            result = apply_option(&arg);
        } else if (letter == ':') {
            result = gb_explain_option(error, "%s: needs a value", words[optind - 1]);
        } else if (optopt != 0 && find_row(optopt) == NULL) {
            result = gb_explain_option(error, "-%c: no such option", optopt);
        } else {
            result = gb_explain_option(error, "%s: no such option", words[optind - 1]);
        }
        if (settings->help || settings->version || settings->license) {
            return result;
        }
    }
    for (int i = optind; result >= 0 && i < argc; i++) {
        gb_memcached_warn(settings, "'%s' is ignored: it is not an option", words[i]);
    }
    return result;
}

/* Completes -S, which needs the binary protocol and a password file. */
static int finish_sasl(struct gb_memcached_settings *settings, struct goblin_error *error)
{
    if (settings->binding_given && settings->binding != GB_MEMCACHE_BINARY) {
        return gb_explain_option(error, "-S: allows only the binary protocol; remove -B");
    }
    settings->binding = GB_MEMCACHE_BINARY;
    if (settings->auth_file == NULL) {
        settings->auth_file = getenv("MEMCACHED_SASL_PWDB");
    }
    if (settings->auth_file == NULL || settings->auth_file[0] == '\0') {
        settings->exit_code = EXIT_FAILURE;
        return gb_explain_option(error, "-S: needs a file of user:pass lines in -Y or "
                                        "MEMCACHED_SASL_PWDB (a sasldb cannot be read)");
    }
    return GOBLIN_OK;
}

/* Checks and completes the settings that depend on several options. Runs after all options are
 * parsed. */
static int finish_settings(struct gb_memcached_settings *settings, struct goblin_error *error)
{
    settings->exit_code = EX_USAGE;
    if (settings->sasl && finish_sasl(settings, error) < 0) {
        return GOBLIN_EOPTION;
    }
    if (settings->open != nullptr && strcmp(settings->open, "admin") != 0) {
        return gb_explain_option(error, "--open %.100s: expected admin", settings->open);
    }
    if (settings->no_create && settings->store_count == 0) {
        return gb_explain_option(error, "-o no_create: needs ext_path");
    }
    if (settings->no_evict && settings->max_downtime_ms != 0) {
        return gb_explain_option(error, "-o max_downtime: only for a cache; -M never drops items");
    }
    return gb_memcached_listen_finish(settings, error);
}

/* Returns a copy of argv in one allocation, or NULL. Parsing modifies the words, and ps must keep
 * showing the original command line. */
static char **copy_words(int argc, char *const *argv)
{
    size_t table_bytes = ((size_t)argc + 1) * sizeof(char *);
    size_t bytes = table_bytes;
    for (int i = 0; i < argc; i++) {
        bytes += strlen(argv[i]) + 1;
    }
    char **words = (char **)calloc(1, bytes);
    char *at = words == NULL ? NULL : (char *)words + table_bytes;
    for (int i = 0; at != NULL && i < argc; i++) {
        words[i] = at;
        at = stpcpy(at, argv[i]) + 1;
    }
    return words;
}

int gb_memcached_parse(struct gb_memcached_settings *settings, int argc, char *const *argv,
                       void (*warn)(const char *text), struct goblin_error *error)
{
    *settings = (struct gb_memcached_settings){
        .words = copy_words(argc, argv),
        .warn = warn,
        .port = 11211,
        .unix_mode = 0700,
        .memory_bytes = 64 * GB_MIB,
        .item_bytes = GB_MIB,
        .connections = 1024,
        .iteration_commands = 20,
        .backlog = 1024,
        .idle_ms = -1,
        .exit_code = EX_OSERR,
    };
    if (settings->words == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    int result = parse_words(settings, argc, error);
    bool only_prints = settings->help || settings->version || settings->license;
    if (result < 0 || only_prints) {
        return result;
    }
    return finish_settings(settings, error);
}

void gb_memcached_free(struct gb_memcached_settings *settings)
{
    free((void *)settings->words);
    settings->words = NULL;
}

void gb_memcached_help(FILE *out)
{
    (void)fputs("memcached " GB_MC_VERSION_TEXT "\n"
                "goblin memcached: runs Goblin with memcached's command line\n\n",
                out);
    for (size_t i = 0; i < ROWS; i++) {
        const struct memcached_option_row *row = &rows[i];
        if (row->effect >= EFFECT_IGNORED || row->help == NULL) {
            continue;
        }
        char letter[8] = "    ";
        if (row->letter < LONG_ONLY) {
            (void)snprintf(letter, sizeof(letter), "-%c, ", row->letter);
        }
        int used = fprintf(out, "%s--%s%s%s%s", letter, row->name, row->value != NULL ? "=<" : "",
                           row->value != NULL ? row->value : "", row->value != NULL ? ">" : "");
        (void)fprintf(out, "%*s%s\n", used < 26 ? 26 - used : 1, "", row->help);
    }
}
