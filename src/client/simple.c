/* Put, get and delete of one key, as blocking wrappers around goblin_client_execute. */
#include <errno.h>
#include <stdlib.h>

#include "client/client.h"

/* Executes one operation and returns its status. *answer is NULL after an error. `version` may be
 * NULL. */
static int execute_op(struct goblin_client *client, const struct goblin_client_op *op,
                      struct goblin_client_answer **answer, uint64_t *version)
{
    int rc = goblin_client_execute(
        client, &(struct goblin_client_request){.ops = op, .op_count = 1}, answer);
    if (rc != GOBLIN_OK) {
        if (rc < 0) {
            return rc;
        }
        return gb_client_fail(client, -EPROTO);
    }
    if (version != NULL) {
        *version = (*answer)->results[0]->version;
    }
    return (*answer)->results[0]->status;
}

int goblin_client_put(struct goblin_client *client, struct goblin_slice key,
                      struct goblin_slice value, uint32_t ttl_s, uint64_t *version)
{
    const struct goblin_client_op op = {
        .kind = GOBLIN_CLIENT_PUT, .key = key, .value = value, .ttl_s = ttl_s};
    struct goblin_client_answer *answer = NULL;
    int rc = execute_op(client, &op, &answer, version);
    goblin_client_answer_free(answer);
    return rc;
}

int goblin_client_get(struct goblin_client *client, struct goblin_slice key, void **value,
                      size_t *len, uint64_t *version)
{
    struct goblin_client_answer *answer = NULL;
    int rc = execute_op(client, &(struct goblin_client_op){.kind = GOBLIN_CLIENT_GET, .key = key},
                        &answer, version);
    *value = NULL;
    *len = 0;
    if (rc == GOBLIN_OK) {
        struct goblin_slice found = answer->results[0]->value;
        *value = calloc(found.len + 1, 1);
        if (*value == NULL) {
            rc = gb_client_fail(client, -ENOMEM);
        } else if (found.len > 0) {
            memcpy(*value, found.data, found.len);
            *len = found.len;
        }
    }
    goblin_client_answer_free(answer);
    return rc;
}

int goblin_client_delete(struct goblin_client *client, struct goblin_slice key)
{
    struct goblin_client_answer *answer = NULL;
    int rc =
        execute_op(client, &(struct goblin_client_op){.kind = GOBLIN_CLIENT_DELETE, .key = key},
                   &answer, NULL);
    goblin_client_answer_free(answer);
    return rc;
}
