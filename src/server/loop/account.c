/*
 * Accounts; see account.h.
 *
 * A busy loop raises and lowers an account for every request. So that this does not contend for the
 * pool's counters, the loop keeps a few released bytes for its next requests until it sleeps.
 */
#include "server/loop/account.h"

#include "base/assert.h"
#include "base/bits.h"
#include "server/loop/loop_internal.h"

#define RELEASED_MAX_BYTES (32 * GB_KIB)

bool gb_account_raise(struct gb_network_account *account, uint64_t bytes,
                      enum gb_limits_level level)
{
    if (account->unspent_bytes >= bytes) {
        return true;
    }
    uint64_t more = bytes - account->unspent_bytes;
    uint64_t *released = &account->loop->internal->released_bytes;
    if (*released >= more) {
        *released -= more;
    } else if (!gb_loop_take_reservation(account->loop, more, level)) {
        return false;
    }
    account->unspent_bytes = bytes;
    return true;
}

void gb_account_lower(struct gb_network_account *account, uint64_t bytes)
{
    if (account->unspent_bytes <= bytes) {
        return;
    }
    struct gb_loop_internal *internal = account->loop->internal;
    internal->released_bytes += account->unspent_bytes - bytes;
    account->unspent_bytes = bytes;
    if (internal->released_bytes > RELEASED_MAX_BYTES) {
        gb_account_settle(account->loop);
    }
}

bool gb_account_spend_more(struct gb_network_account *account, uint64_t bytes,
                           enum gb_limits_level level)
{
    return gb_account_raise(account, account->unspent_bytes + bytes, level) &&
           gb_account_spend(account, bytes);
}

void gb_account_settle(struct gb_loop *loop)
{
    uint64_t bytes = loop->internal->released_bytes;
    loop->internal->released_bytes = 0;
    gb_loop_give_fixed(loop, bytes);
}
