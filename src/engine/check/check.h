/* The entry point of the offline check, which inspects a closed store and can repair it. */
#ifndef GB_ENGINE_CHECK_H
#define GB_ENGINE_CHECK_H

#include <goblin/check.h>

/* Does what goblin_check does, except that it does not look for an interrupted resize. */
int gb_check_run(const struct goblin_check_options *options, struct goblin_check_result *result,
                 struct goblin_error *error);

#endif
