/* The files that people write: the input is read as a configuration, as the server's tokens, as
 * passwords and as a client's token. */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "cli/access/client.h"
#include "cli/access/verbs.h"
#include "cli/config/config.h"
#include "lib/memfile.h"
#include "server/conn/passwords.h"
#include "server/util/tokens.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* An error names the file, and stays on one line. */
static void check(int result, const struct goblin_error *error, const char *path)
{
    GB_ASSERT(result >= 0 ||
              (strstr(error->text, path) != NULL && strpbrk(error->text, "\r\n\x1b") == NULL));
}

/* A warning is of a known kind, and stays on one line. */
static void check_warning(const char *text)
{
    GB_ASSERT(strstr(text, "overrides") != NULL || strstr(text, "is a comment") != NULL);
    GB_ASSERT(strpbrk(text, "\r\n\x1b") == NULL);
}

static void read_config(const char *path)
{
    struct goblin_error error = {};
    struct gb_session_settings store = gb_session_defaults;
    struct gb_config config = {.file = path, .warn = check_warning};
    void *settings = calloc(1, gb_verbs_serve.settings_bytes);
    GB_ASSERT(settings != NULL);
    const struct gb_option_group groups[] = {{"", gb_verbs_serve.options, settings},
                                             {"", gb_session_options, &store}};
    check(gb_config_load(&config, groups, 2, &error), &error, path);
    gb_config_free(&config);
    free(settings);
}

static void read_credentials(const char *path)
{
    struct goblin_error error = {};
    struct gb_tokens *tokens = NULL;
    check(gb_tokens_load(&tokens, path, &error), &error, path);
    gb_tokens_free(tokens);

    struct gb_passwords *auth = NULL;
    check(gb_passwords_load(&auth, path, &error), &error, path);
    GB_ASSERT(auth == NULL || !gb_passwords_check(auth, GOBLIN_LITERAL("#a"), GOBLIN_LITERAL("b")));
    gb_passwords_free(auth);

    struct gb_client client;
    const struct gb_client_server server = {.address = "127.0.0.1:1", .token_file = path};
    int result = gb_client_init(&client, &server, &error);
    check(result, &error, path);
    if (result >= 0) {
        GB_ASSERT(strpbrk(client.token, " \t\r\n") == NULL);
        gb_client_fini(&client);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gb_memfile file;
    gb_memfile_open(&file, data, size);
    read_config(file.path);
    read_credentials(file.path);
    gb_memfile_close(&file);
    return 0;
}
