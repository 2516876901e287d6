/*
 * A gRPC channel: assigns calls to connections, polls the connections, and closes those that have
 * failed or are no longer needed. See channel.h.
 */
#include "client/channel.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/clock.h"
#include "client/connection.h"

#define POLLED_MAX (GB_CHANNEL_POLL_MAX * GB_CHANNEL_CONNECTIONS_MAX)

void gb_channel_init(struct gb_channel *channel, const char *address,
                     gnutls_certificate_credentials_t credentials)
{
    *channel = (struct gb_channel){.credentials = credentials};
    (void)snprintf(channel->address, sizeof(channel->address), "%s", address);
}

/* Closes a connection, removes it from its channel and frees it. It stays in the list while the
 * callbacks of its calls run, because they may append new connections. */
static void remove_connection(struct gb_connection *connection, const char *why)
{
    struct gb_channel *channel = connection->channel;
    gb_connection_close(connection, why);
    struct gb_connection **at = &channel->connections;
    while (*at != connection) {
        GB_ASSERT(*at != NULL);
        at = &(*at)->next;
    }
    *at = connection->next;
    channel->connection_count--;
    gb_connection_destroy(connection);
}

void gb_channel_drop(struct gb_channel *channel, const char *why)
{
    channel->dropping = true;
    while (channel->connections != NULL) {
        remove_connection(channel->connections, why);
    }
    channel->dropping = false;
}

void gb_channel_retire(struct gb_channel *channel)
{
    for (struct gb_connection *at = channel->connections; at != NULL; at = at->next) {
        if (at->has_received) {
            at->retired = true;
        }
    }
}

/* ---- calls --------------------------------------------------------------------------------- */

/* Finds the oldest connection with capacity for such a call, and returns the list pointer that
 * refers to it. If there is none, returns the NULL pointer at the end of the list, where a new
 * connection belongs. */
static struct gb_connection **find_connection(struct gb_channel *channel, bool long_lived)
{
    struct gb_connection **at = &channel->connections;
    while (*at != NULL && !gb_connection_has_capacity(*at, long_lived)) {
        at = &(*at)->next;
    }
    return at;
}

/* Starts a call, opening a connection if necessary. Returns NULL or a static error text. */
static const char *start_call(struct gb_channel *channel, struct gb_channel_call *call,
                              const char *const *metadata)
{
    if (channel->dropping) {
        return "the connection is closing";
    }
    struct gb_connection **at = find_connection(channel, call->long_lived);
    if (*at == NULL) {
        const char *why;
        if (channel->connection_count < GB_CHANNEL_CONNECTIONS_MAX) {
            why = gb_connection_create(at, channel);
        } else {
            why = "there are too many connections to the node";
        }
        if (why != NULL) {
            return why;
        }
        channel->connection_count++;
    }
    return gb_connection_start(*at, call, metadata);
}

bool gb_channel_start(struct gb_channel *channel, struct gb_channel_call *call,
                      const char *const *metadata)
{
    const char *why = start_call(channel, call, metadata);
    call->unsent = why != NULL;
    if (why != NULL) {
        call->status = GB_RPC_UNAVAILABLE;
        (void)snprintf(call->text, sizeof(call->text), "%s", why);
    }
    return why == NULL;
}

void gb_channel_cancel(struct gb_channel_call *call)
{
    if (call->connection != NULL) {
        gb_connection_cancel(call);
    }
}

/* ---- I/O ----------------------------------------------------------------------------------- */

/* Returns whether a connection should be closed. Among idle connections, only the one that the next
 * call would use is kept. A connection that accepts no new calls (after a GOAWAY) may keep serving
 * its watches until the channel reaches its connection limit. */
static bool is_surplus(struct gb_connection *connection)
{
    struct gb_channel *channel = connection->channel;
    if (connection->calls == NULL) {
        return connection != *find_connection(channel, false);
    }
    return channel->connection_count == GB_CHANNEL_CONNECTIONS_MAX &&
           !gb_connection_is_open(connection);
}

/* Sends the output of all connections, and closes those that have failed or are surplus. Returns
 * whether any call has ended, which means that callbacks have run. */
static bool send_all(struct gb_channel *channel, int64_t now_ms)
{
    uint64_t ended_calls = channel->ended_calls;
    struct gb_connection *next = NULL;
    for (struct gb_connection *at = channel->connections; at != NULL; at = next) {
        const char *why = gb_connection_send(at, now_ms);
        next = at->next;
        if (why != NULL || is_surplus(at)) {
            remove_connection(at, why != NULL ? why : "the node closed the connection");
        }
    }
    return channel->ended_calls != ended_calls;
}

/* Returns the poll timeout, reduced so that poll returns by `wake_ms`. INT64_MAX means no
 * wake-up. */
static int limit_timeout(int timeout_ms, int64_t wake_ms, int64_t now_ms)
{
    if (wake_ms == INT64_MAX || (timeout_ms >= 0 && wake_ms - now_ms >= timeout_ms)) {
        return timeout_ms;
    }
    return wake_ms > now_ms ? (int)(wake_ms - now_ms) : 0;
}

void gb_channel_poll(struct gb_channel *channels, size_t count, int timeout_ms)
{
    gb_channel_poll_or_wake(channels, count, timeout_ms, -1);
}

void gb_channel_poll_or_wake(struct gb_channel *channels, size_t count, int timeout_ms, int wake_fd)
{
    struct pollfd fds[POLLED_MAX + 1];
    struct gb_connection *polled[POLLED_MAX];
    size_t polled_count = 0;
    int64_t now_ms = gb_now_ns() / 1000000;
    GB_ASSERT(count <= GB_CHANNEL_POLL_MAX);
    /* If a callback runs while sending, do not wait: the caller may now have its result. */
    for (size_t i = 0; i < count; i++) {
        timeout_ms = send_all(&channels[i], now_ms) ? 0 : timeout_ms;
    }
    for (size_t i = 0; i < count; i++) {
        for (struct gb_connection *at = channels[i].connections; at != NULL; at = at->next) {
            fds[polled_count] = gb_connection_events(at);
            polled[polled_count++] = at;
            timeout_ms = limit_timeout(timeout_ms, gb_connection_wake_ms(at), now_ms);
        }
    }
    fds[polled_count] = (struct pollfd){.fd = wake_fd, .events = POLLIN};
    if (poll(fds, polled_count + 1, timeout_ms) < 0) {
        return;
    }
    now_ms = gb_now_ns() / 1000000;
    for (size_t i = 0; i < polled_count; i++) {
        const char *why = gb_connection_receive(polled[i], fds[i].revents, now_ms);
        if (why != NULL) {
            remove_connection(polled[i], why);
        }
    }
}
