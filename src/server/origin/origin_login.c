/*
 * Keeps a separate connection from the proxy to the origin server for each client that logs in with
 * NTLM or Negotiate. These schemes authenticate the connection, so another client that used it
 * would act as the same user.
 *
 * A *login* holds that connection in a private libcurl connection pool. origin_request.c reports
 * the start and end of each of the client's *transfers*, its requests to the origin. Between
 * transfers the login is *idle*, and waits in a list from which connections are closed when there
 * are too many.
 *
 * Logging in takes several requests on one connection, and a login is in that *handshake* while its
 * last response was a 401. Closing the connection then would make the login fail, so handshakes are
 * closed last. They may also have a *place*: the admission queue, which limits the number of
 * simultaneous transfers, keeps one free for the login's next request. At most half of the
 * transfers are kept in that way. origin_login.h has the rules.
 */
#include "server/origin/origin_login.h"

#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_loop.h"

/* A handshake counts as finished after this long without a request. A client that continues its
 * handshake does so at once, without asking its user. */
#define STALL_MS 5000

struct gb_origin_login {
    TAILQ_ENTRY(gb_origin_login) link;
    struct gb_origin_loop *home; /* its event loop; valid while there is a pool */
    CURLSH *pool;                /* NULL: the login has no connection */
    long connects;               /* how many connections the pool has opened */
    unsigned transfers;          /* a client's request may begin before the previous one ends */
    struct gb_deadline stall;    /* armed while the login is idle in a handshake */
    bool is_handshaking;
    bool has_place;
    bool is_interrupted; /* disconnected in a handshake; its client has yet to get the 503 */
    bool is_released;    /* its client has gone, so the end of its last transfer frees it */
};

struct gb_origin_login *gb_origin_login_create(void)
{
    return calloc(1, sizeof(struct gb_origin_login));
}

static bool is_idle(const struct gb_origin_login *login)
{
    return login->pool != NULL && login->transfers == 0;
}

static void enter_idle_list(struct gb_origin_login *login)
{
    struct gb_origin_loop *home = login->home;
    TAILQ_INSERT_TAIL(&home->idle_logins, login, link);
    if (login->has_place) {
        home->queue.kept_places++;
    }
    gb_origin_queue_set_idle_logins(&home->queue, home->queue.idle_logins + 1);
}

static void leave_idle_list(struct gb_origin_login *login)
{
    struct gb_origin_loop *home = login->home;
    TAILQ_REMOVE(&home->idle_logins, login, link);
    gb_wheel_drop(&home->loop->wheel, &login->stall);
    if (login->has_place) {
        home->queue.kept_places--;
    }
    gb_origin_queue_set_idle_logins(&home->queue, home->queue.idle_logins - 1);
}

/* Ends the handshake, and offers its place to requests that wait for a transfer. The login must not
 * be in the idle list, because the count of kept places covers the logins in that list. */
static void end_handshake(struct gb_origin_login *login)
{
    login->is_handshaking = false;
    if (login->has_place) {
        login->has_place = false;
        login->home->handshake_places--;
        gb_retry_notify(login->home->loop);
    }
}

/* Ends a handshake that its client has not continued for STALL_MS. */
static void on_stall(struct gb_deadline *stall)
{
    struct gb_origin_login *login = GB_CONTAINER_OF(stall, struct gb_origin_login, stall);
    leave_idle_list(login);
    end_handshake(login);
    enter_idle_list(login);
}

/* Marks the login as waiting for the client's next request after a 401, and gives it a place if one
 * is free. */
static void continue_handshake(struct gb_origin_login *login)
{
    struct gb_origin_loop *home = login->home;
    const uint64_t places_max = gb_min(home->queue.terms.running_max / 2, home->queue.idle_max);
    login->is_handshaking = true;
    if (!login->has_place && home->handshake_places < places_max) {
        login->has_place = true;
        home->handshake_places++;
    }
    login->stall.fire = on_stall;
    gb_loop_arm(home->loop, &login->stall, home->loop->now_ms + STALL_MS);
}

static int open_pool(struct gb_origin_login *login)
{
    CURLSH *pool = curl_share_init();
    if (pool == NULL) {
        return -ENOMEM;
    }
    if (curl_share_setopt(pool, CURLSHOPT_SHARE, CURL_LOCK_DATA_CONNECT) != CURLSHE_OK) {
        (void)curl_share_cleanup(pool);
        return -ENOMEM;
    }
    login->pool = pool;
    login->connects = 0;
    return GOBLIN_OK;
}

static void close_pool(struct gb_origin_login *login)
{
    GB_ASSERT(login->transfers == 0);
    end_handshake(login);
    (void)curl_share_cleanup(login->pool);
    login->pool = NULL;
}

void gb_origin_login_release(struct gb_origin_login *login)
{
    if (login == NULL) {
        return;
    }
    if (login->transfers > 0) {
        login->is_released = true;
        return;
    }
    if (is_idle(login)) {
        leave_idle_list(login);
        close_pool(login);
    }
    free(login);
}

bool gb_origin_login_has_place(const struct gb_origin_login *login)
{
    return login != NULL && login->has_place && is_idle(login);
}

bool gb_origin_login_take_interruption(struct gb_origin_login *login)
{
    if (login == NULL || !login->is_interrupted) {
        return false;
    }
    login->is_interrupted = false;
    return true;
}

int gb_origin_login_begin_transfer(struct gb_origin_login *login, struct gb_origin_loop *home,
                                   CURL *easy)
{
    GB_ASSERT(!login->is_released);
    if (is_idle(login)) {
        leave_idle_list(login);
    }
    if (login->pool == NULL) {
        const int rc = open_pool(login);
        if (rc < 0) {
            return rc;
        }
    }
    login->home = home;
    login->transfers++;
    if (curl_easy_setopt(easy, CURLOPT_SHARE, login->pool) != CURLE_OK) {
        gb_origin_login_end_transfer(login, easy);
        return -ENOMEM;
    }
    return GOBLIN_OK;
}

void gb_origin_login_end_transfer(struct gb_origin_login *login, CURL *easy)
{
    long connects = 0;
    long redirects = 0;
    long status = 0;
    GB_ASSERT(login->transfers > 0);
    (void)curl_easy_getinfo(easy, CURLINFO_NUM_CONNECTS, &connects);
    (void)curl_easy_getinfo(easy, CURLINFO_REDIRECT_COUNT, &redirects);
    (void)curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    (void)curl_easy_setopt(easy, CURLOPT_SHARE, NULL);
    login->connects += connects;
    login->transfers--;
    if (login->transfers > 0) {
        return;
    }
    if (login->is_released) {
        close_pool(login);
        free(login);
    } else if (redirects > 0 && login->connects > 1) {
        /* The pool may have connections to several hosts, but an idle login counts as one. */
        close_pool(login);
    } else {
        if (status == 401) {
            continue_handshake(login);
        } else {
            end_handshake(login);
        }
        enter_idle_list(login);
        gb_origin_login_limit_idle(login->home, login->home->queue.idle_max);
    }
}

/* Chooses the idle login to disconnect. The first choice is the login that has been idle longest
 * and is not in a handshake. The next is the newest handshake without a place, and the last is the
 * handshake that has been idle longest. */
static struct gb_origin_login *choose_victim(struct gb_origin_loop *home)
{
    struct gb_origin_login *victim = TAILQ_FIRST(&home->idle_logins);
    for (struct gb_origin_login *login = victim; login != NULL; login = TAILQ_NEXT(login, link)) {
        if (!login->is_handshaking) {
            return login;
        }
        if (!login->has_place) {
            victim = login;
        }
    }
    return victim;
}

void gb_origin_login_limit_idle(struct gb_origin_loop *home, unsigned count_max)
{
    while (home->queue.idle_logins > count_max) {
        struct gb_origin_login *login = choose_victim(home);
        login->is_interrupted = login->is_handshaking;
        leave_idle_list(login);
        close_pool(login);
    }
}
