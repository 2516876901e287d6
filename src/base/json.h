/*
 * Writes JSON to a FILE. The writer handles commas, indentation and escaping, and checks the
 * nesting.
 *
 * Inside an object, each function that writes a value takes the member's name. Inside an array and
 * at the top level, the name is NULL. Calls in a wrong order are programmer errors (GB_ASSERT). The
 * FILE remembers write errors, and gb_json_finish reports them. Each gb_json is used by one thread.
 *
 *     struct gb_json json;
 *     gb_json_init(&json, stdout);
 *     gb_json_object(&json, NULL);
 *     gb_json_string(&json, "name", "goblin");
 *     gb_json_array(&json, "sizes");
 *     gb_json_unsigned(&json, NULL, 4096);
 *     gb_json_end(&json);
 *     gb_json_end(&json);
 *     int result = gb_json_finish(&json);
 */
#ifndef GB_BASE_JSON_H
#define GB_BASE_JSON_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum { GB_JSON_DEPTH_MAX = 16 };

struct gb_json {
    FILE *file;   /* borrowed */
    bool compact; /* set after gb_json_init to write one line without spaces */
    bool done;    /* the top-level value is complete */
    int depth;
    struct {
        bool is_array;
        bool has_members;
    } levels[GB_JSON_DEPTH_MAX];
};

void gb_json_init(struct gb_json *json, FILE *file);

/* Open an object or an array, which the matching gb_json_end closes. */
void gb_json_object(struct gb_json *json, const char *name);
void gb_json_array(struct gb_json *json, const char *name);
void gb_json_end(struct gb_json *json);

/* Write a string. Each byte that is not part of a valid UTF-8 character becomes U+FFFD. */
void gb_json_string(struct gb_json *json, const char *name, const char *text);
void gb_json_string_len(struct gb_json *json, const char *name, const char *text, size_t len);
void gb_json_unsigned(struct gb_json *json, const char *name, uint64_t value);
void gb_json_signed(struct gb_json *json, const char *name, int64_t value);
/* Writes the shortest form, of up to 17 digits, that parses to the same value. NaN and infinities
 * become null. */
void gb_json_real(struct gb_json *json, const char *name, double value);
/* Rounds to at most `digits` decimal places, for measurements whose further digits are noise. */
void gb_json_rounded(struct gb_json *json, const char *name, double value, int digits);
void gb_json_bool(struct gb_json *json, const char *name, bool value);
void gb_json_null(struct gb_json *json, const char *name);

/* Ends the document with a newline and flushes the file. Returns 0, or -EIO if any write has
 * failed. */
int gb_json_finish(struct gb_json *json);

enum { GB_JSON_ESCAPE_BYTES = 7 };

enum gb_json_escaping {
    GB_JSON_ESCAPE_SHORT,   /* \n, \" and the like where JSON has them */
    GB_JSON_ESCAPE_NUMERIC, /* always \u00NN */
};

/* Writes the code point `c` (U+0000 to U+00FF) as it appears in a JSON string, in printable ASCII
 * and NUL-terminated. Returns the length, which is 1 if `c` needs no escape. */
size_t gb_json_escape(char out[GB_JSON_ESCAPE_BYTES], unsigned char c, enum gb_json_escaping how);

#endif
