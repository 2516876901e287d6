/* `goblin get`: writes an object's value, or its metadata, to standard output or a file. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include <goblin/reader.h>

#include "base/progress.h"
#include "cli/access/verbs.h"
#include "cli/util/sink.h"
#include "cli/util/text.h"

struct get_settings {
    const char *output;
    const char *range;
    bool meta;
    bool hex;
};

static const struct gb_option get_options[] = {
    {.name = "output",
     .letter = 'o',
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct get_settings, output),
     .value = "FILE",
     .help = "write to FILE, as cp would (default: standard output)"},
    {.name = "range",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct get_settings, range),
     .value = "A-B",
     .help = "bytes A to B inclusive; A- for the rest; -N for the last N"},
    {.name = "meta",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct get_settings, meta),
     .help = "print the metadata instead of the value"},
    {.name = "hex",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct get_settings, hex),
     .help = "KEY is in hex"},
    {},
};

struct get_transfer {
    const struct get_settings *settings;
    uint64_t first; /* offset of the first requested byte */
    struct gb_sink sink;
    struct gb_progress progress;
    bool started;
    int sink_error;       /* negative errno from opening or writing the sink; 0: none */
    bool is_past_end;     /* the range starts after the last byte */
    uint64_t value_bytes; /* the object's size, once known */
};

/* Checks the range against the object's size and opens the sink. This waits for the first chunk so
 * that a miss leaves the output untouched. */
static int start_output(struct get_transfer *transfer, const struct goblin_chunk *chunk)
{
    transfer->started = true;
    transfer->value_bytes = chunk->info->size;
    if (!transfer->settings->meta && transfer->first > 0 && transfer->first >= chunk->info->size) {
        transfer->is_past_end = true;
        return GOBLIN_CHUNK_STOP;
    }
    if (transfer->sink.path != NULL) {
        gb_progress_init(&transfer->progress, "get", chunk->info->size - transfer->first);
    }
    transfer->sink_error = gb_sink_open(&transfer->sink);
    return transfer->sink_error == 0 ? GOBLIN_CHUNK_DONE : GOBLIN_CHUNK_STOP;
}

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct get_transfer *transfer = arg;
    bool meta = transfer->settings->meta;
    if (!transfer->started && start_output(transfer, chunk) != GOBLIN_CHUNK_DONE) {
        return GOBLIN_CHUNK_STOP;
    }
    const void *data = meta ? chunk->meta.data : chunk->data;
    size_t len = meta ? chunk->meta.len : chunk->len;
    if (len > 0) {
        transfer->sink_error = gb_sink_write(&transfer->sink, data, len);
    }
    if (transfer->progress.shown) {
        gb_progress_add(&transfer->progress, len);
    }
    return transfer->sink_error == 0 ? GOBLIN_CHUNK_DONE : GOBLIN_CHUNK_STOP;
}

/* Sets the offset and length of `request` from `range`. A range of the last N bytes needs the
 * object's size; in that case returns the result of goblin_stat, otherwise GOBLIN_OK. */
static int set_request_range(struct gb_session *session, const struct get_settings *settings,
                             const struct gb_text_range *range, struct goblin_request *request)
{
    if (settings->meta) {
        request->flags = GOBLIN_GET_META;
        request->offset = UINT64_MAX; /* beyond any value, so no value bytes are read */
        return GOBLIN_OK;
    }
    if (range->suffix) {
        struct goblin_info info;
        int result = goblin_stat(session->store, request->key, &info);
        if (result == GOBLIN_OK) {
            request->offset = info.size > range->last ? info.size - range->last : 0;
        }
        return result;
    }
    request->offset = range->first;
    request->length = range->last == UINT64_MAX ? 0 : range->last - range->first + 1;
    return GOBLIN_OK;
}

static int transfer_object(struct gb_session *session, struct goblin_request *request,
                           struct get_transfer *transfer)
{
    struct goblin_reader *reader;
    int result = goblin_reader_create(&reader, session->store, NULL);
    if (result < 0) {
        return result;
    }
    request->on_chunk = on_chunk;
    request->arg = transfer;
    result = goblin_get(reader, request);
    goblin_reader_destroy(reader);
    return result;
}

/* Closes the sink, keeping the output only after a complete read. Prints any error and returns the
 * exit code. `result` is the result of the read. */
static enum gb_exit finish_transfer(const struct gb_session *session, struct get_transfer *transfer,
                                    const struct goblin_request *request, int result)
{
    char text[GB_TEXT_KEY];
    int rc = transfer->sink_error;
    if (transfer->progress.shown) {
        gb_progress_clear(&transfer->progress);
    }
    int close_rc = gb_sink_close(&transfer->sink, result == GOBLIN_OK && rc == 0);
    rc = rc != 0 ? rc : close_rc;
    if (rc == -EPIPE) {
        return GB_EXIT_OK; /* the reader of the pipe stopped early */
    }
    if (rc != 0) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s", gb_sink_name(&transfer->sink),
                              strerror(-rc));
    }
    if (result == GOBLIN_MISS) {
        return gb_print_error(GB_EXIT_MISS, "'%s': no such object",
                              gb_text_format_key(text, request->key, false));
    }
    if (transfer->is_past_end) {
        return gb_print_error(
            GB_EXIT_MISS, "'%s': has %" PRIu64 " bytes, the range starts at %" PRIu64,
            gb_text_format_key(text, request->key, false), transfer->value_bytes, transfer->first);
    }
    if (result == GOBLIN_ECORRUPT) {
        return gb_print_error(
            GB_EXIT_DAMAGED,
            "'%s': the value is damaged: %s; put or delete it, or run goblin check",
            gb_text_format_key(text, request->key, false), goblin_strerror(result));
    }
    if (result < 0) {
        return gb_session_print_error(session, "could not read", &request->key, result);
    }
    return GB_EXIT_OK;
}

static enum gb_exit run_get(const struct gb_verb_call *call)
{
    const struct get_settings *settings = call->settings;
    unsigned char storage[GOBLIN_KEY_MAX];
    struct goblin_request request = {};
    struct gb_text_range range = {.last = UINT64_MAX};
    struct goblin_error error;
    if (settings->meta && settings->range != NULL) {
        return gb_print_error(GB_EXIT_USAGE, "get: --range cannot be used with --meta");
    }
    if (gb_text_parse_key(call->operands[1], settings->hex, storage, &request.key, &error) < 0 ||
        (settings->range != NULL && gb_text_parse_range(settings->range, &range, &error) < 0)) {
        return gb_print_error(GB_EXIT_USAGE, "get: %s", error.text);
    }
    if (call->remote->address != NULL) {
        if (settings->meta) {
            return gb_remote_reject_option("get", "meta");
        }
        return gb_remote_get(call->remote, request.key, settings->range != NULL ? &range : NULL,
                             settings->output);
    }
    struct gb_session session;
    enum gb_exit code = gb_session_open(&session, call->operands[0], call->store,
                                        &(struct goblin_options){.read_only = true});
    if (code != GB_EXIT_OK) {
        return code;
    }
    struct get_transfer transfer = {.settings = settings};
    gb_sink_init(&transfer.sink, settings->output);
    int result = set_request_range(&session, settings, &range, &request);
    if (result == GOBLIN_OK) {
        transfer.first = settings->meta ? 0 : request.offset;
        result = transfer_object(&session, &request, &transfer);
    }
    code = finish_transfer(&session, &transfer, &request, result);
    return gb_session_close(&session, code);
}

const struct gb_verb gb_verbs_get = {
    .name = "get",
    .operands = "DIR KEY",
    .summary = "Writes an object's bytes to standard output or a file",
    .details = "Exit code 1 means that the object does not exist or the range is outside it,\n"
               "3 that it could not be read, and 4 that its value is damaged.",
    .options = get_options,
    .settings_bytes = sizeof(struct get_settings),
    .operands_min = 2,
    .operands_max = 2,
    .opens_store = true,
    .supports_remote = true,
    .run = run_get,
};
