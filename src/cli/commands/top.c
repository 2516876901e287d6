/*
 * `goblin top`: polls the /metrics of a running server and shows them in a terminal. This file
 * handles the terminal and the polling; topview.c and topkeys.c format the text.
 */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/clock.h"
#include "cli/access/client.h"
#include "cli/access/verbs.h"
#include "cli/commands/topkeys.h"
#include "cli/commands/topview.h"

#define METRICS_MAX        (4 * GB_MIB)
#define DEFAULT_PERIOD_MS  2000
#define DEFAULT_ROWS       24
#define DEFAULT_COLUMNS    80
#define CONTROL_C          '\x03'
#define SCREEN_OPEN        "\x1b[?1049h\x1b[?25l"
#define SCREEN_CLOSE       "\x1b[?25h\x1b[?1049l"
#define SCREEN_HOME        "\x1b[H"
#define SCREEN_END_OF_LINE "\x1b[K"
#define SCREEN_END         "\x1b[J"

struct top_settings {
    bool once;
    bool keys;
    int64_t period_ms;
    int64_t over_ms;
    struct gb_client_server server;
};

static const struct gb_option top_options[] = {
    {.name = "once",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct top_settings, once),
     .help = "print averages since the server started, and exit"},
    {.name = "over",
     .kind = GB_OPTION_DURATION,
     .offset = offsetof(struct top_settings, over_ms),
     .value = "TIME",
     .least = 100,
     .most = 3600000,
     .help = "print averages over the next TIME instead, and exit"},
    {.name = "keys",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct top_settings, keys),
     .help = "show the keys with the most gets instead"},
    {.name = "interval",
     .kind = GB_OPTION_DURATION,
     .offset = offsetof(struct top_settings, period_ms),
     .value = "TIME",
     .least = 100,
     .most = 3600000,
     .help = "time between updates (default: 2s)"},
    GB_CLIENT_OPTIONS(offsetof(struct top_settings, server)),
    {},
};

struct screen {
    const char *address;
    bool keys; /* the samples are lists of the hottest keys, not metrics */
    struct termios saved_termios;
    char *samples[2]; /* the last two responses, older first; NULL: none yet */
    double sample_time_s[2];
};

/* Set by SIGTERM, SIGHUP and SIGINT. They end the wait for a key, so that the terminal is restored
 * before the program exits. */
static volatile sig_atomic_t quit_requested;

static void on_quit_signal(int signal)
{
    (void)signal;
    quit_requested = 1;
}

static void on_resize_signal(int signal)
{
    (void)signal;
}

static double now_s(void)
{
    return (double)gb_now_ns() / 1e9;
}

/* ---- the terminal -------------------------------------------------------------------------- */

/* Switches the terminal to unbuffered input and the alternate screen, and installs the signal
 * handlers. close_screen restores the terminal. */
static int open_screen(struct screen *screen)
{
    const struct sigaction quit = {.sa_handler = on_quit_signal};
    const struct sigaction wake = {.sa_handler = on_resize_signal}; /* only interrupts poll */
    if (tcgetattr(STDIN_FILENO, &screen->saved_termios) != 0) {
        return -errno;
    }
    struct termios raw = screen->saved_termios;
    raw.c_lflag &= ~(tcflag_t)(ICANON | ECHO | ISIG);
    raw.c_cc[VMIN] = 1;
    raw.c_cc[VTIME] = 0;
    (void)sigaction(SIGTERM, &quit, NULL);
    (void)sigaction(SIGHUP, &quit, NULL);
    (void)sigaction(SIGINT, &quit, NULL);
    (void)sigaction(SIGWINCH, &wake, NULL);
    if (tcsetattr(STDIN_FILENO, TCSANOW, &raw) != 0) {
        return -errno;
    }
    (void)fputs(SCREEN_OPEN, stdout);
    return GOBLIN_OK;
}

static void close_screen(const struct screen *screen)
{
    (void)fputs(SCREEN_CLOSE, stdout);
    (void)fflush(stdout);
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &screen->saved_termios);
}

/* Draws `text`, cropped to the current size of the terminal. */
static void draw_text(const char *text)
{
    struct winsize size = {};
    bool known = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row > 0 && size.ws_col > 0;
    size_t rows = known ? size.ws_row : DEFAULT_ROWS;
    size_t columns = known ? size.ws_col : DEFAULT_COLUMNS;
    (void)fputs(SCREEN_HOME, stdout);
    for (size_t row = 0; row < rows && *text != '\0'; row++) {
        size_t len = strcspn(text, "\n");
        (void)printf("%s%.*s" SCREEN_END_OF_LINE, row == 0 ? "" : "\n", (int)gb_min(len, columns),
                     text);
        text += len;
        if (*text == '\n') {
            text++;
        }
    }
    (void)fputs(SCREEN_END, stdout);
    (void)fflush(stdout);
}

/* Waits for a key, a signal such as a resize of the terminal, or the end of the period. Returns
 * false if the program should exit. */
static bool wait_for_key(int64_t period_ms)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    char key = 0;
    if (poll(&input, 1, (int)period_ms) > 0 && read(STDIN_FILENO, &key, 1) <= 0) {
        return false;
    }
    return quit_requested == 0 && key != 'q' && key != 'Q' && key != CONTROL_C;
}

/* ---- sampling and refreshing ---------------------------------------------------------------- */

/* Fetches the newer sample. On error, both samples stay as they are. */
static int take_sample(struct screen *screen, const struct top_settings *settings,
                       struct goblin_error *error)
{
    char *text;
    int result = gb_client_fetch(&text, &settings->server,
                                 screen->keys ? GB_TOPKEYS_TARGET : "/metrics", METRICS_MAX, error);
    if (result < 0) {
        return result;
    }
    free(screen->samples[0]);
    screen->samples[0] = screen->samples[1];
    screen->sample_time_s[0] = screen->sample_time_s[1];
    screen->samples[1] = text;
    screen->sample_time_s[1] = now_s();
    return GOBLIN_OK;
}

static void write_view(FILE *out, const struct screen *screen)
{
    if (screen->keys) {
        gb_topkeys_write(out, screen->samples[1]);
    } else {
        gb_topview_write(out, screen->address, screen->samples[1], screen->samples[0],
                         screen->sample_time_s[1] - screen->sample_time_s[0]);
    }
}

static int show_samples(const struct screen *screen, const char *error_text)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    if (out == NULL) {
        return -ENOMEM;
    }
    if (error_text[0] != '\0') { /* first, because a short terminal crops the end */
        (void)fprintf(out, "%s\n", error_text);
    }
    write_view(out, screen);
    (void)fputs("\nq ends", out);
    int result = fclose(out) == 0 ? GOBLIN_OK : -ENOMEM;
    if (result == GOBLIN_OK) {
        draw_text(text);
    }
    free(text);
    return result;
}

/* Refreshes the view until the user quits, starting with the sample that was already taken. While
 * the server is unreachable, polling continues and the last view stays on screen with the error. */
static int refresh_until_quit(struct screen *screen, const struct top_settings *settings)
{
    struct goblin_error error = {};
    int result = show_samples(screen, "");
    while (result == GOBLIN_OK && wait_for_key(settings->period_ms)) {
        error.text[0] = '\0';
        (void)take_sample(screen, settings, &error);
        result = show_samples(screen, error.text);
    }
    return result;
}

static enum gb_exit run_top(const struct gb_verb_call *call)
{
    struct top_settings settings = *(const struct top_settings *)call->settings;
    struct screen screen = {.address = call->operands[0], .keys = settings.keys};
    settings.server.address = call->operands[0];
    struct goblin_error error = {};
    enum gb_exit code = GB_EXIT_OK;
    settings.period_ms = settings.period_ms == 0 ? DEFAULT_PERIOD_MS : settings.period_ms;
    int result = take_sample(&screen, &settings, &error);
    if (result >= 0 && settings.over_ms > 0) {
        (void)poll(NULL, 0, (int)settings.over_ms);
        result = take_sample(&screen, &settings, &error);
    }
    if (result < 0) {
        code = gb_print_error(result == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "top: %s",
                              error.text);
    } else if (settings.once || settings.over_ms > 0) {
        write_view(stdout, &screen);
    } else if (isatty(STDIN_FILENO) == 0 || isatty(STDOUT_FILENO) == 0) {
        code = gb_print_error(GB_EXIT_USAGE,
                              "top: the output is not a terminal; use --once or --over");
    } else {
        result = open_screen(&screen);
        if (result == GOBLIN_OK) {
            result = refresh_until_quit(&screen, &settings);
            close_screen(&screen);
        }
        if (result < 0) {
            code = gb_print_error(GB_EXIT_ERROR, "top: %s", goblin_strerror(result));
        } else {
            code = GB_EXIT_OK;
        }
    }
    free(screen.samples[0]);
    free(screen.samples[1]);
    return code;
}

const struct gb_verb gb_verbs_top = {
    .name = "top",
    .operands = "ADDRESS",
    .summary = "Shows a server's activity live",
    .details =
        "ADDRESS is the server's HTTP address: HOST:PORT, https://HOST:PORT or a socket path.",
    .options = top_options,
    .settings_bytes = sizeof(struct top_settings),
    .operands_min = 1,
    .operands_max = 1,
    .run = run_top,
};
