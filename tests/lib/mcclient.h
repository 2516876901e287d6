/* Patterns (pattern.h) over memcached's text protocol, for clients of serve.h. */
#ifndef GB_TESTS_MCCLIENT_H
#define GB_TESTS_MCCLIENT_H

#include "lib/serve.h"

/* Sends a `set`; the answer is not read. */
void gb_mcclient_set(int fd, const char *key, size_t size, uint64_t seed);
/* Asserts that one VALUE comes; END is not read. */
void gb_mcclient_expect(int fd, const char *key, size_t size, uint64_t seed);

#endif
