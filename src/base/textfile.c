/* Decodes text files and splits them into lines: see textfile.h. */
#include "base/textfile.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/macros.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

void gb_textfile_close(struct gb_textfile *file)
{
    if (file->text != NULL) {
        explicit_bzero(file->text, file->len);
    }
    free(file->text);
    file->text = NULL;
}

static void replace_text(struct gb_textfile *file, char *text, size_t len)
{
    gb_textfile_close(file);
    file->text = text;
    file->len = len;
}

/* Reads the whole file into a NUL-terminated buffer. The file may be a pipe, so the buffer grows as
 * needed. It is copied and wiped rather than reallocated, because realloc would leave secrets in
 * freed memory. Returns 0, -EFBIG or another negative errno. */
static int read_all(struct gb_textfile *file, int fd)
{
    size_t capacity = 0;
    while (file->len <= GB_TEXTFILE_MAX_BYTES) {
        if (file->len == capacity) {
            capacity = 2 * capacity + 4096;
            char *text = calloc(1, capacity + 1);
            if (text == NULL) {
                return -ENOMEM;
            }
            if (file->text != NULL) {
                memcpy(text, file->text, file->len);
            }
            replace_text(file, text, file->len);
        }
        ssize_t got = read(fd, file->text + file->len, capacity - file->len);
        if (got == 0 || (got < 0 && errno != EINTR)) {
            return got == 0 ? 0 : -errno;
        }
        file->len += got > 0 ? (size_t)got : 0;
    }
    return -EFBIG;
}

/* Writes a code point as UTF-8, and returns its length. */
static size_t put_utf8(char *out, uint32_t code)
{
    static const unsigned char leads[] = {0, 0xc0, 0xe0, 0xf0};
    size_t trailing = 0;
    if (code >= 0x10000) {
        trailing = 3;
    } else if (code >= 0x800) {
        trailing = 2;
    } else if (code >= 0x80) {
        trailing = 1;
    }
    for (size_t i = trailing; i > 0; i--, code >>= 6) {
        out[i] = (char)(0x80 | (code & 0x3f));
    }
    out[0] = (char)(leads[trailing] | code);
    return trailing + 1;
}

/* Returns the UTF-16 code unit at offset `at`, in the byte order that the file's mark indicates.
 * Returns 0 if fewer than two bytes remain. */
static uint32_t utf16_unit(const struct gb_textfile *file, size_t at)
{
    const unsigned char *bytes = (const unsigned char *)file->text;
    size_t high = bytes[0] == 0xff;
    return at + 1 < file->len ? (uint32_t)bytes[at + high] << 8 | bytes[at + 1 - high] : 0;
}

/* Converts the text from UTF-16 to UTF-8. Invalid input becomes a NUL, which gb_textfile_open then
 * reports with its line number. */
static int decode_utf16(struct gb_textfile *file)
{
    char *text = calloc(1, 2 * file->len + 1);
    if (text == NULL) {
        return -ENOMEM;
    }
    size_t len = 0;
    for (size_t at = 2; at < file->len; at += 2) {
        uint32_t code = utf16_unit(file, at);
        uint32_t next = utf16_unit(file, at + 2);
        /* Combine a surrogate pair. A surrogate that remains unpaired is invalid. */
        if (code >> 10 == 0xd800 >> 10 && next >> 10 == 0xdc00 >> 10) {
            code = 0x10000 + ((code & 0x3ff) << 10 | (next & 0x3ff));
            at += 2;
        }
        len += put_utf8(text + len, code >> 11 == 0xd800 >> 11 ? 0 : code);
    }
    replace_text(file, text, len);
    return 0;
}

/* Advances to the line that contains the first NUL, and returns -EINVAL with a message for that
 * line. NULs in alternate bytes at the start suggest another encoding. */
static int refuse_nul(struct gb_textfile *file, struct goblin_error *error)
{
    size_t nul = strlen(file->text);
    while (file->at <= nul && gb_textfile_next(file) != NULL) {
    }
    gb_explain_set(error, "%s; save the file as UTF-8",
                   nul < 2 && file->len > 3 && file->text[nul + 2] == '\0'
                       ? "this looks like UTF-16 without a byte-order mark, or UTF-32"
                       : "the line has a NUL byte or an invalid character");
    return gb_textfile_fail_at_line(file, -EINVAL, error);
}

int gb_textfile_open(struct gb_textfile *file, const char *path, struct goblin_error *error)
{
    *file = (struct gb_textfile){.path = path};
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return gb_explain_fail(error, -errno, "%.300s: %s", path, strerror(errno));
    }
    int result = read_all(file, fd);
    (void)close(fd);
    if (result == 0 &&
        (strncmp(file->text, "\xff\xfe", 2) == 0 || strncmp(file->text, "\xfe\xff", 2) == 0)) {
        result = decode_utf16(file);
    }
    if (result == -EFBIG) {
        result = gb_explain_fail(error, -EINVAL, "%.300s: the file is larger than %d MiB", path,
                                 GB_TEXTFILE_MAX_BYTES >> 20);
    } else if (result != 0) {
        gb_explain_set(error, "%.300s: %s", path, strerror(-result));
    } else if (strlen(file->text) != file->len) {
        result = refuse_nul(file, error);
    }
    if (result != 0) {
        gb_textfile_close(file);
    }
    return result;
}

char *gb_textfile_next(struct gb_textfile *file)
{
    if (file->at >= file->len) {
        return NULL;
    }
    char *line = file->text + file->at;
    size_t len = strcspn(line, "\r\n");
    /* A file whose line ends were converted twice has CR CR LF, which counts as one terminator. */
    size_t returns = 0;
    if (line[len] == '\r') {
        returns = line[len + 1] == '\r' ? 2 : 1;
    }
    file->at += len + (line[len + returns] == '\n' ? returns : 0) + 1;
    file->line++;
    line[len] = '\0';
    /* A concatenation of files can have byte-order marks on later lines too. */
    while (gb_has_prefix(line, BYTE_ORDER_MARK)) {
        line += strlen(BYTE_ORDER_MARK);
    }
    return line;
}

int gb_textfile_fail_at_line(const struct gb_textfile *file, int code, struct goblin_error *error)
{
    gb_explain_wrap(error, "%.200s:%u", file->path, file->line);
    gb_explain_scrub(error);
    return code;
}
