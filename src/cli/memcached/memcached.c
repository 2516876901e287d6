/* memcached's command line: see memcached.h. */
#include <errno.h>
#include <getopt.h>
#include <stdlib.h>
#include <string.h>
#include <sysexits.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/units.h"
#include "cli/memcached/memcached_parse.h"

#define LEAST_MEGABYTES 16
#define MOST_MEGABYTES  (1 << 20)
#define TEST_CLOCK      256 /* has no letter */

enum effect {
    EFFECT_PORT,
    EFFECT_LISTEN,
    EFFECT_TEXT,  /* const char * */
    EFFECT_COUNT, /* unsigned, above 0 */
    EFFECT_FLAG,  /* bool */
    EFFECT_MASK,
    EFFECT_BACKLOG,
    EFFECT_TURN,
    EFFECT_MEMORY, /* in megabytes */
    EFFECT_ITEM,
    EFFECT_VERBOSE,
    EFFECT_PROTOCOL,
    EFFECT_EXTENDED,
    /* From here on they are ignored with a warning, after memcached's check of the value. */
    EFFECT_IGNORED,
    EFFECT_UDP,
    EFFECT_FACTOR,
    EFFECT_CHUNK,
    EFFECT_NAPI,
};

struct row {
    int letter;
    const char *name;
    const char *value; /* NULL: takes none */
    enum effect effect;
    size_t offset;
    const char *help; /* of an ignored one: why */
};

#define AT(member) offsetof(struct gb_memcached_settings, member)

static const struct row rows[] = {
    {'p', "port", "num", EFFECT_PORT, 0, "TCP port to listen on (default: 11211, -1: any, 0: off)"},
    {'s', "unix-socket", "file", EFFECT_TEXT, AT(unix_path),
     "unix socket to listen on (disables network support)"},
    {'a', "unix-mask", "mask", EFFECT_MASK, 0,
     "access mask for the unix socket, in octal (default: 700)"},
    {'A', "enable-shutdown", NULL, EFFECT_FLAG, AT(shutdown), "enable the shutdown command"},
    {'l', "listen", "addr", EFFECT_LISTEN, 0,
     "addresses to listen on, comma-separated, with optional ports (default: all);\n"
     "    notls:<addr> disables TLS for one address"},
    {'d', "daemon", NULL, EFFECT_FLAG, AT(daemon), "run as a daemon"},
    {'r', "enable-coredumps", NULL, EFFECT_FLAG, AT(core_dumps), "maximize core file limit"},
    {'u', "user", "user", EFFECT_TEXT, AT(user), "assume identity of <user> (only as root)"},
    {'m', "memory-limit", "num", EFFECT_MEMORY, 0, "memory in megabytes (default: 64)"},
    {'M', "disable-evictions", NULL, EFFECT_FLAG, AT(keep_all),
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
    {'R', "max-reqs-per-event", "num", EFFECT_TURN, 0,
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
     "without ext_path: keep a store as large as -m in <file>.goblin"},
    {'Z', "enable-ssl", NULL, EFFECT_FLAG, AT(tls), "TLS on TCP ports; needs -o ssl_chain_cert"},
    {'o', "extended", "list", EFFECT_EXTENDED, 0,
     "comma separated list of\n"
     "    ext_path=<dir>:<size>  the store, kept over restarts; several: one per drive\n"
     "                           (default: a temporary directory)\n"
     "    no_create              fail if there is no store at ext_path\n"
     "    durability=<level>     acknowledge at once (none, the default), after the write\n"
     "                           (written) or after fdatasync (synced)\n"
     "    max_downtime=<sec>     start empty after a longer downtime; 0: always\n"
     "                           (default: no limit)\n"
     "    maxconns_fast          close connections beyond -c instead of letting them wait\n"
     "    idle_timeout=<sec>     timeout for idle connections (default: 0, none)\n"
     "    ssl_chain_cert=<file>  certificate chain, PEM\n"
     "    ssl_key=<file>         its key, PEM or DER, if that is not in the same file\n"
     "    ssl_ca_cert=<file>     authorities for clients' certificates, PEM\n"
     "    ssl_verify_mode=<num>  clients' certificates: 0 none, 1 asked for, 2 or 3 required\n"
     "    ssl_min_version=<num>  3: TLS 1.3 only; else 1.2 too"},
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
enum { ROWS = sizeof(rows) / sizeof(rows[0]) };

/* ---- values -------------------------------------------------------------------------------- */

/* An option as it was given. */
struct given {
    struct gb_memcached_settings *settings;
    const struct row *row;
    char label[3]; /* "-m" */
    char *text;
    struct goblin_error *error;
};

static int read_number(const struct given *given, int base)
{
    return gb_memcached_read_number(given->settings, given->label, given->text, base);
}

static int wrong(const struct given *given, int exit_code)
{
    given->settings->refusal = exit_code;
    return gb_explain_option(given->error, "%s %s: not a valid value for --%s", given->label,
                             given->text, given->row->name);
}

static void put(const struct given *given, const void *value, size_t len)
{
    memcpy((char *)given->settings + given->row->offset, value, len);
}

static int take_ignored(const struct given *given)
{
    enum effect effect = given->row->effect;
    long number = strtol(given->text, NULL, 10);
    if (effect == EFFECT_UDP && number > 65535) {
        return wrong(given, EX_USAGE);
    }
    if (effect == EFFECT_FACTOR && strtod(given->text, NULL) <= 1.0) {
        return gb_explain_option(given->error, "Factor must be greater than 1");
    }
    if (effect == EFFECT_CHUNK && number == 0) {
        return gb_explain_option(given->error, "Chunk size must be greater than 0");
    }
    if (effect == EFFECT_NAPI && number <= 0) {
        return wrong(given, EXIT_FAILURE);
    }
    if (effect != EFFECT_UDP || number != 0) {
        gb_memcached_warn(given->settings, "%s is ignored: %s", given->label, given->row->help);
    }
    return GOBLIN_OK;
}

static int take_item(const struct given *given)
{
    uint64_t bytes = gb_memcached_read_size(given->settings, given->label, given->text);
    given->settings->item_bytes = bytes;
    return bytes < GB_KIB || bytes > GB_GIB ? wrong(given, EX_USAGE) : GOBLIN_OK;
}

static int take_memory(const struct given *given)
{
    struct gb_memcached_settings *settings = given->settings;
    char *unit = NULL;
    long long megabytes = strtoll(given->text, &unit, 10);
    if (unit == given->text) {
        return wrong(given, EX_USAGE);
    }
    /* memcached ignores the unit, so warn unless it changes nothing. */
    uint64_t bytes = 0;
    if (*unit != '\0' &&
        (gb_units_parse_size(given->text, &bytes) != 0 || bytes != (uint64_t)megabytes * GB_MIB)) {
        gb_memcached_warn(settings, "-m: \"%s\" is read as %lld megabytes", given->text, megabytes);
    }
    if (megabytes < 0) {
        gb_memcached_warn(settings, "-m %s is ignored: memory always has a limit", given->text);
        return GOBLIN_OK;
    }
    if (megabytes < LEAST_MEGABYTES || megabytes > MOST_MEGABYTES) {
        bool low = megabytes < LEAST_MEGABYTES;
        megabytes = low ? LEAST_MEGABYTES : MOST_MEGABYTES;
        gb_memcached_warn(settings, "-m %s: %s; using %lld", given->text,
                          low ? "below the minimum" : "above the maximum", megabytes);
    }
    settings->memory_bytes = (uint64_t)megabytes * GB_MIB;
    settings->memory_given = true;
    return GOBLIN_OK;
}

static int take_count(const struct given *given)
{
    int number = read_number(given, 10);
    put(given, &(unsigned){(unsigned)number}, sizeof(unsigned));
    given->settings->connections_given |= given->row->offset == AT(connections);
    return number > 0 ? GOBLIN_OK : wrong(given, EXIT_FAILURE);
}

/* memcached takes numbers below 1 for these, to no good purpose. */
static int take_tuning(const struct given *given, unsigned *out)
{
    int number = read_number(given, 10);
    if (number == 0 && given->row->effect == EFFECT_TURN) {
        return wrong(given, EXIT_FAILURE);
    }
    if (number > 0) {
        *out = (unsigned)number;
    } else {
        gb_memcached_warn(given->settings, "%s %s is ignored: using %u", given->label, given->text,
                          *out);
    }
    return GOBLIN_OK;
}

static int take_port(const struct given *given)
{
    int port = read_number(given, 10);
    given->settings->port = port;
    return port < -1 || port > 65535 ? wrong(given, EX_USAGE) : GOBLIN_OK;
}

static int take_protocol(const struct given *given)
{
    static const char *const names[] = {[GB_MEMCACHE_AUTO] = "auto",
                                        [GB_MEMCACHE_ASCII] = "ascii",
                                        [GB_MEMCACHE_BINARY] = "binary"};
    for (unsigned i = GB_MEMCACHE_AUTO; i <= GB_MEMCACHE_BINARY; i++) {
        if (strcmp(given->text, names[i]) == 0) {
            given->settings->binding = (enum gb_memcache_binding)i;
            given->settings->binding_given = true;
            return GOBLIN_OK;
        }
    }
    return wrong(given, EX_USAGE);
}

static int take(const struct given *given)
{
    struct gb_memcached_settings *settings = given->settings;
    switch (given->row->effect) {
    case EFFECT_PORT:
        return take_port(given);
    case EFFECT_LISTEN:
        return gb_memcached_listen_parse(settings, given->text, given->error);
    case EFFECT_TEXT:
        put(given, (const void *)&given->text, sizeof(const char *));
        return GOBLIN_OK;
    case EFFECT_COUNT:
        return take_count(given);
    case EFFECT_FLAG:
        put(given, &(bool){true}, sizeof(bool));
        return GOBLIN_OK;
    case EFFECT_MASK:
        settings->unix_mode = (unsigned)read_number(given, 8) & 0777;
        return GOBLIN_OK;
    case EFFECT_BACKLOG:
        return take_tuning(given, &settings->backlog);
    case EFFECT_TURN:
        return take_tuning(given, &settings->turn_commands);
    case EFFECT_MEMORY:
        return take_memory(given);
    case EFFECT_ITEM:
        return take_item(given);
    case EFFECT_VERBOSE:
        settings->verbose++;
        return GOBLIN_OK;
    case EFFECT_PROTOCOL:
        return take_protocol(given);
    case EFFECT_EXTENDED:
        return gb_memcached_extended_parse(settings, given->text, given->error);
    default:
        return take_ignored(given);
    }
}

/* ---- the command line ---------------------------------------------------------------------- */

static const struct row *find_row(int letter)
{
    for (size_t i = 0; i < ROWS; i++) {
        if (rows[i].letter == letter) {
            return &rows[i];
        }
    }
    return NULL;
}

/* What getopt_long needs. */
struct grammar {
    struct option longs[ROWS + 2];
    char letters[2 * ROWS + 2];
};

static void describe(struct grammar *grammar)
{
    *grammar = (struct grammar){.letters = ":"};
    size_t len = 1;
    for (size_t i = 0; i < ROWS; i++) {
        const struct row *row = &rows[i];
        int takes = row->value != NULL              ? required_argument
                    : row->effect == EFFECT_VERBOSE ? optional_argument
                                                    : no_argument;
        grammar->longs[i] =
            (struct option){.name = row->name, .has_arg = takes, .val = row->letter};
        if (row->letter != TEST_CLOCK) {
            grammar->letters[len++] = (char)row->letter;
        }
        if (takes == required_argument) {
            grammar->letters[len++] = ':';
        }
    }
    /* memcached has no --test-clock to make this abbreviation ambiguous. */
    grammar->longs[ROWS] = (struct option){.name = "t", .has_arg = required_argument, .val = 't'};
}

static int take_words(struct gb_memcached_settings *settings, int argc, struct goblin_error *error)
{
    char **words = settings->words;
    struct grammar grammar;
    describe(&grammar);
    opterr = 0;
    optind = 0;
    int result = GOBLIN_OK;
    int letter = 0;
    while (result >= 0 &&
           (letter = getopt_long(argc, words, grammar.letters, grammar.longs, NULL)) != -1) {
        char none[] = "";
        const struct given given = {
            .settings = settings,
            .row = find_row(letter),
            .label = {'-', (char)letter},
            /* "-m 64" as one word leaves a blank in front. */
            .text = optarg != NULL ? gb_memcached_trim(optarg) : none,
            .error = error,
        };
        settings->refusal = EXIT_FAILURE;
        if (given.row != NULL) {
            result = take(&given);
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
        settings->refusal = EXIT_FAILURE;
        return gb_explain_option(error, "-S: needs a file of user:pass lines in -Y or "
                                        "MEMCACHED_SASL_PWDB (a sasldb cannot be read)");
    }
    return GOBLIN_OK;
}

/* What can be judged only when all is read. */
static int finish(struct gb_memcached_settings *settings, struct goblin_error *error)
{
    settings->refusal = EX_USAGE;
    if (settings->sasl && finish_sasl(settings, error) < 0) {
        return GOBLIN_EOPTION;
    }
    if (settings->no_create && settings->store_count == 0) {
        return gb_explain_option(error, "-o no_create: needs ext_path");
    }
    if (settings->keep_all && settings->max_downtime_ms != 0) {
        return gb_explain_option(error, "-o max_downtime: only for a cache; -M never drops items");
    }
    if (settings->memory_file != NULL && settings->store_count > 0) {
        gb_memcached_warn(settings, "-e is ignored: the store at ext_path survives restarts");
    }
    return gb_memcached_listen_finish(settings, error);
}

/* In one allocation. Parsing cuts words apart, and ps must go on showing the original. */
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
        .turn_commands = 20,
        .backlog = 1024,
        .idle_ms = -1,
        .refusal = EX_OSERR,
    };
    if (settings->words == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    int result = take_words(settings, argc, error);
    bool only_prints = settings->help || settings->version || settings->license;
    return result < 0 || only_prints ? result : finish(settings, error);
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
        const struct row *row = &rows[i];
        if (row->effect >= EFFECT_IGNORED || row->help == NULL) {
            continue;
        }
        char letter[8] = "    ";
        if (row->letter != TEST_CLOCK) {
            (void)snprintf(letter, sizeof(letter), "-%c, ", row->letter);
        }
        int used = fprintf(out, "%s--%s%s%s%s", letter, row->name, row->value != NULL ? "=<" : "",
                           row->value != NULL ? row->value : "", row->value != NULL ? ">" : "");
        (void)fprintf(out, "%*s%s\n", used < 26 ? 26 - used : 1, "", row->help);
    }
}
