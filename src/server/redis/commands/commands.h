/* The tables of this folder's commands, and the few functions that several of its files need. */
#ifndef GB_SERVER_REDIS_COMMANDS_H
#define GB_SERVER_REDIS_COMMANDS_H

#include "server/redis/core/redis_reply.h"

/* Values of gb_redis_command.keys. */
/* clang-format off */
#define GB_REDIS_NO_KEY   {0, 0, 0, 0}
#define GB_REDIS_ONE_KEY  {1, 1, 1, 0}
#define GB_REDIS_TWO_KEYS {1, 2, 1, 0}
#define GB_REDIS_ALL_KEYS {1, -1, 1, 0}
/* clang-format on */

extern const struct gb_redis_command gb_redis_client_commands[];
extern const struct gb_redis_command gb_redis_counter_commands[];
extern const struct gb_redis_command gb_redis_describe_commands[];
extern const struct gb_redis_command gb_redis_flush_commands[];
extern const struct gb_redis_command gb_redis_hash_commands[];
extern const struct gb_redis_command gb_redis_info_commands[];
extern const struct gb_redis_command gb_redis_key_commands[];
extern const struct gb_redis_command gb_redis_member_commands[];
extern const struct gb_redis_command gb_redis_multi_commands[];
extern const struct gb_redis_command gb_redis_range_commands[];
extern const struct gb_redis_command gb_redis_scan_commands[];
extern const struct gb_redis_command gb_redis_set_algebra_commands[];
extern const struct gb_redis_command gb_redis_set_commands[];
extern const struct gb_redis_command gb_redis_string_commands[];
extern const struct gb_redis_command gb_redis_wait_commands[];
extern const struct gb_redis_command gb_redis_zset_commands[];
/* These depend on the kind of server. */
extern const struct gb_redis_command gb_redis_cluster_commands[];
extern const struct gb_redis_command gb_redis_no_cluster_commands[];
extern const struct gb_redis_command gb_redis_role_commands[];
extern const struct gb_redis_command gb_redis_sentinel_commands[];
extern const struct gb_redis_command gb_redis_subscribe_commands[];

/* Returns the state of a new connection. */
struct gb_redis_client gb_redis_client_initial(const struct gb_redis *redis);

/* Returns whether a listener that is only a Sentinel has the call's command. */
bool gb_redis_sentinel_offers(const struct gb_redis_call *call);
/* Returns whether the connection must be closed without a reply, so that its client asks another
 * Sentinel. */
bool gb_redis_sentinel_is_down_for(const struct gb_redis_call *call);
/* Returns the kind of server that INFO and HELLO report to this client. */
const char *gb_redis_mode_name(const struct gb_redis_call *call);

/* Lets a WAIT go on until its own timeout, unless its client has left or the server is stopping.
 * Threads: the loop, between two attempts of any command. */
void gb_redis_wait_continue(struct gb_redis_peer *peer, struct gb_txn *txn);

/* Refuses, queues or runs a command that a client has sent. */
void gb_redis_multi_submit(struct gb_redis_call *call);
/* Updates a MULTI after a command, which may be NULL, was refused or its transaction failed. */
void gb_redis_multi_note_failure(struct gb_redis_client *client,
                                 const struct gb_redis_command *command);

unsigned gb_redis_count_subscriptions(const struct gb_redis_peer *peer);
void gb_redis_free_subscriptions(struct gb_redis_peer *peer);
/* Sends a message for each matching subscription. Threads: the loop, between two commands. */
void gb_redis_send_event(const struct gb_redis_peer *peer, const struct gb_redis_client *client,
                         const char *channel, const char *text);

#endif
