/* Patterns over memcached's protocol: see mcclient.h. */
#include "lib/mcclient.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/pattern.h"

/* In one piece: line and value apart would wait for the peer's late acknowledgement. */
void gb_mcclient_set(int fd, const char *key, size_t size, uint64_t seed)
{
    char *text = malloc(size + 320);
    assert_non_null(text);
    size_t len = (size_t)sprintf(text, "set %.250s 0 0 %zu\r\n", key, size);
    gb_pattern_fill(text + len, size, seed, 0);
    memcpy(text + len + size, "\r\n", 2);
    gb_client_send(fd, text, len + size + 2);
    free(text);
}

void gb_mcclient_expect(int fd, const char *key, size_t size, uint64_t seed)
{
    char line[320];
    (void)snprintf(line, sizeof(line), "VALUE %s 0 %zu\r\n", key, size);
    gb_client_expect(fd, line);
    char *value = malloc(size + 2);
    assert_non_null(value);
    gb_client_receive(fd, value, size + 2);
    assert_true(gb_pattern_holds(value, size, seed, 0));
    assert_memory_equal(value + size, "\r\n", 2);
    free(value);
}
