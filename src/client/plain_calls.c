/*
 * The calls of <goblin-client.h> that take structs from the caller. Each passes the sizes of this
 * release's structs to its _sized function, which bindings call with sizes of their own (ADR 26).
 */
#include <goblin-client.h>

int goblin_client_open(struct goblin_client **out, const struct goblin_client_options *options,
                       struct goblin_error *error)
{
    return goblin_client_open_sized(out, options, error, sizeof(*options));
}

int goblin_client_submit(struct goblin_client *client, const struct goblin_client_request *request,
                         goblin_client_done_fn done, void *arg)
{
    const struct goblin_client_sizes sizes = {sizeof(*request), sizeof(*request->conditions),
                                              sizeof(*request->ops)};
    return goblin_client_submit_sized(client, request, done, arg, sizes);
}

int goblin_client_execute(struct goblin_client *client, const struct goblin_client_request *request,
                          struct goblin_client_answer **answer)
{
    const struct goblin_client_sizes sizes = {sizeof(*request), sizeof(*request->conditions),
                                              sizeof(*request->ops)};
    return goblin_client_execute_sized(client, request, answer, sizes);
}

int goblin_client_read_range(struct goblin_client *client, const struct goblin_client_range *range,
                             struct goblin_client_page **page)
{
    return goblin_client_read_range_sized(client, range, page, sizeof(*range));
}

int goblin_client_renew(struct goblin_client *client, const struct goblin_client_renewal *renewals,
                        size_t count, struct goblin_client_answer **answer)
{
    return goblin_client_renew_sized(client, renewals, count, answer, sizeof(*renewals));
}

int goblin_client_watch_prefix(struct goblin_client_watch **out, struct goblin_client *client,
                               const struct goblin_client_prefix *prefix,
                               goblin_client_event_fn on_event, void *arg)
{
    return goblin_client_watch_prefix_sized(out, client, prefix, on_event, arg, sizeof(*prefix));
}
