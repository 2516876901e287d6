/* Numbers as Redis reads and writes them. The formats return a length, and add no NUL. */
#ifndef GB_PROTO_RESP_NUMBER_H
#define GB_PROTO_RESP_NUMBER_H

#include <stdint.h>

#include <goblin/goblin.h>

#define GB_RESP_NUMBER_MAX  40u   /* bytes of an integer or a score */
#define GB_RESP_DECIMAL_MAX 5120u /* bytes of a decimal, which has no exponent */

/* Accepts only what gb_resp_format_integer writes: no plus sign, blanks or leading zeros. */
bool gb_resp_parse_integer(struct goblin_slice text, int64_t *out);
size_t gb_resp_format_integer(char to[GB_RESP_NUMBER_MAX], int64_t number);

/* The scores of sorted sets. They are written with the fewest digits that identify them. */
bool gb_resp_parse_score(struct goblin_slice text, double *out);
size_t gb_resp_format_score(char to[GB_RESP_NUMBER_MAX], double score);
/* The end of a range of scores may also be empty, start with blanks, or overflow. */
bool gb_resp_parse_bound(struct goblin_slice text, double *out);

/* The operands of INCRBYFLOAT. They are written with up to 17 decimal places. */
bool gb_resp_parse_decimal(struct goblin_slice text, long double *out);
size_t gb_resp_format_decimal(char to[GB_RESP_DECIMAL_MAX], long double number);

#endif
