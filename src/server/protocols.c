/* The table of the protocols that the program serves. */
#include <string.h>

#include "server/grpc/grpc.h"
#include "server/http/http.h"
#include "server/loop/protocol.h"
#include "server/memcache/memcache.h"
#include "server/redis/redis.h"

/* Help and start-up messages list the protocols in this order. NULL ends the list. */
static const struct gb_protocol *const protocols[] = {
    &gb_memcache_protocol, &gb_http_protocol, &gb_grpc_protocol, &gb_redis_protocol, NULL,
};

const struct gb_protocol *gb_protocols_find(const char *name)
{
    for (size_t i = 0; protocols[i] != NULL; i++) {
        if (strcmp(protocols[i]->name, name) == 0) {
            return protocols[i];
        }
    }
    return NULL;
}
