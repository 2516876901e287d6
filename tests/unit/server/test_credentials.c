/* Token files and password files as people write them. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "lib/memfile.h"
#include "server/conn/passwords.h"
#include "server/util/tokens.h"

#define TOKEN "0123456789abcdef"

static int load_tokens(struct gb_tokens **tokens, const char *text, struct goblin_error *error)
{
    struct gb_memfile file;
    gb_memfile_open(&file, text, strlen(text));
    int result = gb_tokens_load(tokens, file.path, error);
    gb_memfile_close(&file);
    return result;
}

static int load_auth(struct gb_passwords **auth, const char *text, struct goblin_error *error)
{
    struct gb_memfile file;
    gb_memfile_open(&file, text, strlen(text));
    int result = gb_passwords_load(auth, file.path, error);
    gb_memfile_close(&file);
    return result;
}

static void expect_cause(const struct goblin_error *error, const char *cause)
{
    if (strstr(error->text, cause) == NULL || strstr(error->text, TOKEN) != NULL) {
        fail_msg("'%s' lacks '%s' or shows the secret", error->text, cause);
    }
}

static void tokens__mean_the_same_however_they_are_written(void **state)
{
    (void)state;
    static const char *const files[] = {
        "write " TOKEN "\nread anonymous\n",
        "\ufeffwrite " TOKEN "\r\nread anonymous",
        "write " TOKEN "\rread anonymous\r",
        "; ours\n\t WRITE\t" TOKEN "  # builds\n  # admin " TOKEN "\nRead Anonymous ;all\n",
        "write \"" TOKEN "\"\n'read' \u201canonymous\u201d\n",
        "write\u00a0" TOKEN "\u200b\nread anonymous\u00a0\n",
        "read " TOKEN "\nwrite " TOKEN "\nread " TOKEN "\nread anonymous\n",
    };
    const struct gb_http_text bearer = gb_http_text_of("Bearer " TOKEN);
    const struct gb_http_text none = gb_http_text_of(NULL);
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct gb_tokens *tokens = NULL;
        assert_int_equal(load_tokens(&tokens, files[i], NULL), GOBLIN_OK);
        assert_int_equal(gb_tokens_check(tokens, bearer, GB_ROLE_WRITE), GB_TOKENS_ALLOWED);
        assert_int_equal(gb_tokens_check(tokens, bearer, GB_ROLE_ADMIN), GB_TOKENS_FORBIDDEN);
        assert_int_equal(gb_tokens_check(tokens, none, GB_ROLE_READ), GB_TOKENS_ALLOWED);
        assert_int_equal(gb_tokens_check(tokens, none, GB_ROLE_WRITE), GB_TOKENS_UNKNOWN);
        gb_tokens_free(tokens);
    }
}

static void a_token__may_contain_comment_markers(void **state)
{
    (void)state;
    char text[4096];
    struct gb_tokens *tokens = NULL;
    (void)snprintf(text, sizeof(text), "# %03000d\nread #" TOKEN ";#\n", 1);
    assert_int_equal(load_tokens(&tokens, text, NULL), GOBLIN_OK);
    assert_int_equal(gb_tokens_check(tokens, gb_http_text_of("Bearer #" TOKEN ";#"), GB_ROLE_READ),
                     GB_TOKENS_ALLOWED);
    gb_tokens_free(tokens);
}

static void a_bad_token_line__is_named_but_not_shown(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"\n" TOKEN "\n", ":2: expected 'read', 'write' or 'admin'"},
        {"read\n", ":1: the token is missing"},
        {"read # later\n", ":1: the token is missing"},
        {"read short\n", ":1: expected 'anonymous' or a token of 16 to 256 characters, not 5"},
        {"read " TOKEN " anna\n", ":1: expected one token without spaces"},
        {"read \"" TOKEN " b\"\n", ":1: expected one token without spaces"},
        {"read \"" TOKEN "\n", ":1: the token's closing quote is missing"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct gb_tokens *tokens = NULL;
        struct goblin_error error;
        assert_int_equal(load_tokens(&tokens, cases[i][0], &error), -EINVAL);
        expect_cause(&error, cases[i][1]);
    }
}

static bool admits(const struct gb_passwords *auth, const char *name, const char *password)
{
    return gb_passwords_check(auth, (struct goblin_slice){name, strlen(name)},
                              (struct goblin_slice){password, strlen(password)});
}

static void a_password__stays_literal(void **state)
{
    (void)state;
    struct gb_passwords *auth = NULL;
    assert_int_equal(load_auth(&auth,
                               "\ufeffanna:one\r\n# users\n \t\n#carl:old\n  bert : \"a:b\" # c \r"
                               "anna:~two\u00a0",
                               NULL),
                     GOBLIN_OK);
    assert_true(admits(auth, "anna", "one"));
    assert_true(admits(auth, "anna", "~two\u00a0"));
    assert_true(admits(auth, "bert", " \"a:b\" # c "));
    assert_false(admits(auth, "anna", "~two"));
    assert_false(admits(auth, "Anna", "one"));
    assert_false(admits(auth, "bert", "a:b"));
    assert_false(admits(auth, "#carl", "old"));
    assert_false(admits(auth, "carl", "old"));
    gb_passwords_free(auth);
}

static void a_bad_password_line__is_named_but_not_shown(void **state)
{
    (void)state;
    static char text[70 * 1024];
    struct gb_passwords *auth = NULL;
    struct goblin_error error;
    assert_int_equal(load_auth(&auth, "a:b\nanna " TOKEN, &error), -EINVAL);
    expect_cause(&error, ":2: expected NAME:PASSWORD");
    assert_int_equal(load_auth(&auth, "\"anna:" TOKEN "\"", &error), -EINVAL);
    expect_cause(&error, ":1: write NAME:PASSWORD without quotes");
    (void)snprintf(text, sizeof(text), "a:%01024d", 1);
    assert_int_equal(load_auth(&auth, text, &error), -EINVAL);
    expect_cause(&error, ":1: name and password are longer than 1024 bytes");
    for (size_t i = 0; i < 65; i++) {
        (void)snprintf(text + i * 1024, 1025, "a:%01021d\n", 1);
    }
    assert_int_equal(load_auth(&auth, text, &error), -EINVAL);
    expect_cause(&error, ":65: all names and passwords may take at most 64 KiB");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tokens__mean_the_same_however_they_are_written),
        cmocka_unit_test(a_token__may_contain_comment_markers),
        cmocka_unit_test(a_bad_token_line__is_named_but_not_shown),
        cmocka_unit_test(a_password__stays_literal),
        cmocka_unit_test(a_bad_password_line__is_named_but_not_shown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
