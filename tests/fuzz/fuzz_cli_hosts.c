/* Fuzz: the hosts of `cluster start`, and a host's name. What parses has distinct members. */
#include <stdlib.h>

#include "cli/cluster/cluster_hosts.h"
#include "fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gb_kv_members members;
    struct goblin_error error;
    char *text = calloc(1, size + 1);
    GB_ASSERT(text != NULL);
    if (size > 0) {
        memcpy(text, data, size);
    }
    if (gb_cluster_hosts_parse(&members, text, ":5254", ":50055", &error) == GOBLIN_OK) {
        GB_ASSERT(members.count > 0 && members.count <= GB_KV_MEMBERS_MAX);
        for (unsigned i = 0; i < members.count; i++) {
            GB_ASSERT(gb_kv_member_conflict(&members.list[i], &members) == NULL);
        }
    }
    GB_ASSERT(gb_cluster_hosts_position(text) >= -1);
    free(text);
    return 0;
}
