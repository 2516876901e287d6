/*
 * Admits the pages of prefix watches.
 *
 * Problem: After a failover thousands of watches start at once. Their pages would take the memory
 * that writers and events need, and a watch whose page is refused would start again from nothing.
 *
 * Method: A page waits in a queue, without memory, until few others are being read and its bytes
 * are reserved in the share of watches. Watches that have begun go first, except that one first
 * page may always be in progress. Watches of the same prefix begin together and take turns, so the
 * node reads each value once for all of them. While slow clients hold the share, pages are short,
 * and those that do not read are ended early.
 *
 * Invariants: The queues are empty unless a page is being read, whose end admits the next.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "base/codec.h"
#include "server/grpc/grpc_session.h"

#define READING_MAX      8u
#define SHORT_PAGE_BYTES 4096u

/* How many times the watches' present output must stay free beside a page. So slow clients leave
 * memory for more watches, and do not hold up the watch of a small prefix. */
enum grpc_page_margin { FIRST_MARGIN, SHORT_MARGIN, FULL_MARGIN };

static struct gb_grpc_pages *pages_of(const struct gb_grpc_call *call)
{
    return &call->session->loop_state->pages;
}

void gb_grpc_pages_init(struct gb_grpc_pages *pages)
{
    TAILQ_INIT(&pages->queues[GB_GRPC_PAGES_FIRST]);
    TAILQ_INIT(&pages->queues[GB_GRPC_PAGES_LATER]);
}

void gb_grpc_pages_request(struct gb_grpc_page *page)
{
    GB_ASSERT(page->state == GB_GRPC_PAGE_IDLE);
    page->state = GB_GRPC_PAGE_QUEUED;
    TAILQ_INSERT_TAIL(&pages_of(page->call)->queues[page->queue], page, link);
}

void gb_grpc_pages_cancel(struct gb_grpc_page *page)
{
    if (page->state == GB_GRPC_PAGE_QUEUED) {
        page->state = GB_GRPC_PAGE_IDLE;
        TAILQ_REMOVE(&pages_of(page->call)->queues[page->queue], page, link);
    }
}

/* ---- memory -------------------------------------------------------------------------------- */

/* Returns the margin of a short page. A watch keeps the lowest one until it has sent a page or is
 * known to need a long one, however often its read was refused. */
static enum grpc_page_margin short_margin(const struct gb_grpc_page *page)
{
    if (!page->has_sent && page->min_bytes <= SHORT_PAGE_BYTES) {
        return FIRST_MARGIN;
    }
    return SHORT_MARGIN;
}

static uint64_t spare_bytes(const struct gb_limits *limits, enum grpc_page_margin margin)
{
    return gb_limits_share(limits, GB_SHARE_EVENTS) +
           margin * limits->watch_bytes[GB_LIMITS_WATCH_OUTPUT];
}

static bool reserve(struct gb_grpc_page *page, size_t bytes, enum grpc_page_margin margin)
{
    struct gb_loop *loop = page->call->loop;
    uint64_t spare = spare_bytes(loop->limits, margin);
    if (!gb_loop_begin_watch(loop, bytes + spare, GB_LIMITS_WATCH_OUTPUT)) {
        return false;
    }
    gb_limits_end_watch(loop->limits, spare, GB_LIMITS_WATCH_OUTPUT);
    page->reserved_bytes += bytes;
    return true;
}

static void release(struct gb_grpc_page *page)
{
    gb_limits_end_watch(page->call->loop->limits, page->reserved_bytes, GB_LIMITS_WATCH_OUTPUT);
    page->reserved_bytes = 0;
}

/* Returns whether waiting would free no memory. A page is then tried, whatever its length. */
static bool is_alone(const struct gb_grpc_page *page)
{
    return page->call->loop->limits->watch_bytes[GB_LIMITS_WATCH_OUTPUT] == page->reserved_bytes;
}

bool gb_grpc_pages_has_memory(const struct gb_grpc_page *page)
{
    const struct gb_loop *loop = page->call->loop;
    const struct gb_limits *limits = loop->limits;
    const size_t bytes = gb_max(SHORT_PAGE_BYTES, page->min_bytes);
    const size_t encoded = bytes + bytes / 8;
    const uint64_t spare = spare_bytes(limits, short_margin(page));
    if (is_alone(page) && bytes > GB_GRPC_PAGE_BYTES && page->call->failed_sends == 0) {
        return true;
    }
    return (is_alone(page) || gb_limits_watches_fit(limits, bytes + spare, GB_LIMITS_WATCH_OUTPUT,
                                                    gb_limits_budget(limits))) &&
           gb_limits_spare(limits, GB_LIMITS_FOR_LINE) >=
               encoded + gb_grpc_watch_margin(loop, encoded);
}

bool gb_grpc_pages_end(struct gb_grpc_page *page, size_t bytes)
{
    GB_ASSERT(page->state == GB_GRPC_PAGE_READING);
    bool fits = bytes <= page->reserved_bytes || is_alone(page) ||
                reserve(page, bytes - page->reserved_bytes, SHORT_MARGIN);
    release(page);
    fits = fits && (bytes == 0 || gb_grpc_watch_has_space(page->call, bytes + bytes / 8) ||
                    (is_alone(page) && bytes > GB_GRPC_PAGE_BYTES));
    pages_of(page->call)->reading[page->queue]--;
    page->state = GB_GRPC_PAGE_IDLE;
    page->queue = GB_GRPC_PAGES_LATER;
    /* Long values tend to follow each other. */
    page->min_bytes = !fits || bytes > GB_GRPC_PAGE_BYTES ? bytes : 0;
    return fits;
}

/* ---- admission ----------------------------------------------------------------------------- */

/* Lets the waiting watches with this prefix count as begun. */
static void promote_equals(struct gb_grpc_pages *pages, struct goblin_slice prefix)
{
    for (struct gb_grpc_page *at = TAILQ_FIRST(&pages->queues[GB_GRPC_PAGES_FIRST]), *next = NULL;
         at != NULL; at = next) {
        next = TAILQ_NEXT(at, link);
        if (gb_codec_equal(at->prefix, prefix)) {
            gb_grpc_pages_cancel(at);
            at->queue = GB_GRPC_PAGES_LATER;
            gb_grpc_pages_request(at);
        }
    }
}

/* Takes the next request out of its queue. Returns false if it must stay there, or there is
 * none. */
static bool admit_next(struct gb_grpc_pages *pages)
{
    struct gb_grpc_page *first = TAILQ_FIRST(&pages->queues[GB_GRPC_PAGES_FIRST]);
    struct gb_grpc_page *page = TAILQ_FIRST(&pages->queues[GB_GRPC_PAGES_LATER]);
    unsigned reading = pages->reading[GB_GRPC_PAGES_FIRST] + pages->reading[GB_GRPC_PAGES_LATER];
    if (page == NULL || (first != NULL && pages->reading[GB_GRPC_PAGES_FIRST] == 0)) {
        page = first;
    }
    if (page == NULL || reading == READING_MAX) {
        return false;
    }
    size_t bytes = GB_GRPC_PAGE_BYTES;
    if (!reserve(page, gb_max(bytes, page->min_bytes), FULL_MARGIN)) {
        if (reading > 0) {
            return false;
        }
        bool fits = reserve(page, gb_max(SHORT_PAGE_BYTES, page->min_bytes), short_margin(page));
        bytes = fits || is_alone(page) ? SHORT_PAGE_BYTES : 0;
    }
    if (bytes == 0) {
        gb_grpc_report_watch_shortage(page->call);
    }
    gb_grpc_pages_cancel(page);
    if (!page->read(page->call, bytes)) {
        release(page);
        return true;
    }
    page->state = GB_GRPC_PAGE_READING;
    pages->reading[page->queue]++;
    if (page == first) {
        promote_equals(pages, page->prefix);
    }
    return true;
}

void gb_grpc_pages_admit(struct gb_grpc_call *call)
{
    while (admit_next(pages_of(call))) {
    }
}
