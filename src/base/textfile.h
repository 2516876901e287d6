/*
 * Reads small hand-written text files, such as configurations, tokens and passwords.
 *
 * A file is read whole and returned line by line. It may be in UTF-8 or another superset of ASCII,
 * or in UTF-16 with a byte-order mark. Lines end in LF, CR LF or CR, and the last line needs no
 * terminator. Only line terminators and byte-order marks are removed. The text may be secret, so it
 * is wiped before its memory is freed.
 */
#ifndef GB_BASE_TEXTFILE_H
#define GB_BASE_TEXTFILE_H

#include <stddef.h>

#include <goblin/error.h>

enum { GB_TEXTFILE_MAX_BYTES = 16 << 20 };

struct gb_textfile {
    const char *path; /* borrowed */
    char *text;
    size_t len;
    /* The offset of the next line. */
    size_t at;
    unsigned line; /* the number of the line last returned, from 1 */
};

/*
 * Reads and decodes the file. After an error, gb_textfile_close is not needed.
 *
 * Errors, each with a message that names the path: any errno from reading; -ENOMEM; -EINVAL if the
 * file is too large or is not text.
 */
int gb_textfile_open(struct gb_textfile *file, const char *path, struct goblin_error *error);
void gb_textfile_close(struct gb_textfile *file);

/* Returns the next line, or NULL after the last. The caller may modify the line, which stays valid
 * until gb_textfile_close. */
char *gb_textfile_next(struct gb_textfile *file);

/* Prefixes the message with "PATH:LINE: " for the line last returned, and returns `code`. It also
 * replaces control characters, which the message may quote from the file. */
int gb_textfile_fail_at_line(const struct gb_textfile *file, int code, struct goblin_error *error);

#endif
