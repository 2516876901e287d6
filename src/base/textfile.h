/*
 * Small text files that people write: configuration, tokens, passwords.
 *
 * A file is read whole and handed out line by line. It is in UTF-8 or another superset of ASCII, or
 * in UTF-16 with a byte-order mark. Lines end in LF, CR LF or CR; the last needs no end. Only line
 * ends and byte-order marks are removed. The text is wiped before its memory is freed.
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
    size_t at;
    unsigned line; /* the number of the line last returned, from 1 */
};

/* Errors, explained with the path: any errno of reading; -ENOMEM; -EINVAL if the file is too large
 * or is not text. After an error there is nothing to close. */
int gb_textfile_open(struct gb_textfile *file, const char *path, struct goblin_error *error);
void gb_textfile_close(struct gb_textfile *file);

/* The next line, which the caller may modify and keep until the close; NULL after the last. */
char *gb_textfile_next(struct gb_textfile *file);

/* Prefixes the message with "PATH:LINE: " and returns `code`. Control characters, which the
 * message may quote from the file, are replaced. */
int gb_textfile_blame(const struct gb_textfile *file, int code, struct goblin_error *error);

#endif
