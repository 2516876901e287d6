/*
 * Validates the options for the rules by path (path_rules.h), and applies --drop-cookies to a
 * fill's response.
 */
#ifndef GB_SERVER_ORIGIN_PATH_RULES_H
#define GB_SERVER_ORIGIN_PATH_RULES_H

#include "server/origin/origin.h"

struct gb_origin_fill;

/* Errors: GOBLIN_EOPTION, explained in `error`. */
int gb_origin_path_rules_check(const struct gb_origin_options *options, struct goblin_error *error);

/* Hides Set-Cookie among the headers in fill->response, which are not parsed yet, if a rule drops
 * the cookies of the fill's path. Threads: the fill's home loop. */
void gb_origin_path_rules_drop_cookies(struct gb_origin_fill *fill);

#endif
