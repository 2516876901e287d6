/*
 * Adds one to a counter in a cluster, under a lock and on condition of its version.
 *
 *     cc cluster_client.c $(pkg-config --cflags --libs goblin-client) -o cluster_client
 *     ./cluster_client 10.0.0.1:50055,10.0.0.2:50055
 */
#include <stdio.h>
#include <stdlib.h>

#include <goblin-client.h>

static int increment(struct goblin_client *client, struct goblin_slice key, unsigned long *count)
{
    void *old = NULL;
    size_t len = 0;
    uint64_t version = 0;
    int rc = goblin_client_get(client, key, &old, &len, &version);
    if (rc < 0) {
        return rc;
    }
    *count = 1 + (rc == GOBLIN_OK ? strtoul(old, NULL, 10) : 0);
    free(old);

    char text[24];
    const struct goblin_client_condition unchanged = {
        .kind = rc == GOBLIN_OK ? GOBLIN_CLIENT_IF_VERSION : GOBLIN_CLIENT_IF_ABSENT,
        .key = key,
        .version = version,
    };
    const struct goblin_client_op put = {
        .kind = GOBLIN_CLIENT_PUT,
        .key = key,
        .value = {text, (size_t)snprintf(text, sizeof(text), "%lu", *count)},
    };
    const struct goblin_client_request request = {
        .conditions = &unchanged, .condition_count = 1, .ops = &put, .op_count = 1};
    return goblin_client_execute(client, &request, NULL);
}

int main(int argc, char **argv)
{
    const struct goblin_client_options options = {.servers = argc > 1 ? argv[1] : NULL};
    struct goblin_client *client = NULL;
    struct goblin_error error;
    if (goblin_client_open(&client, &options, &error) < 0) {
        fprintf(stderr, "%s\n", error.text);
        return 1;
    }
    struct goblin_client_lock *lock = NULL;
    unsigned long count = 0;
    int rc = goblin_client_lock(&lock, client, GOBLIN_LITERAL("counter.lock"), 10, 5000);
    if (rc == GOBLIN_OK) {
        rc = increment(client, GOBLIN_LITERAL("counter"), &count);
        (void)goblin_client_unlock(lock);
    }
    if (rc == GOBLIN_OK) {
        printf("counter: %lu\n", count);
    } else {
        fprintf(stderr, "%s\n",
                rc < 0 ? goblin_client_last_error(client) : goblin_client_strerror(rc));
    }
    goblin_client_close(client);
    return rc == GOBLIN_OK ? 0 : 1;
}
