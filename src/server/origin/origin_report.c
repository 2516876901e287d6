/*
 * Classifies failed requests to the origin, and logs them at a limited rate. See origin_report.h.
 */
#include "server/origin/origin_report.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "server/loop/log.h"
#include "server/origin/origin_internal.h"

#define LOG_INTERVAL_MS 10000

static const char *const reason_names[GB_ORIGIN_REASONS] = {
    [GB_ORIGIN_REASON_REFUSED] = "refused",
    [GB_ORIGIN_REASON_UNREACHABLE] = "unreachable",
    [GB_ORIGIN_REASON_NAME] = "unknown_name",
    [GB_ORIGIN_REASON_CERTIFICATE] = "bad_certificate",
    [GB_ORIGIN_REASON_TLS] = "tls",
    [GB_ORIGIN_REASON_TIMEOUT] = "timeout",
    [GB_ORIGIN_REASON_DISCONNECTED] = "disconnected",
    [GB_ORIGIN_REASON_INVALID] = "invalid_response",
    [GB_ORIGIN_REASON_STATUS] = "error_status",
};

static enum gb_origin_reason classify_failure(CURL *easy, CURLcode code)
{
    long os_error = 0;
    switch (code) {
    case CURLE_COULDNT_CONNECT:
        (void)curl_easy_getinfo(easy, CURLINFO_OS_ERRNO, &os_error);
        return os_error == ECONNREFUSED ? GB_ORIGIN_REASON_REFUSED : GB_ORIGIN_REASON_UNREACHABLE;
    case CURLE_COULDNT_RESOLVE_HOST:
        return GB_ORIGIN_REASON_NAME;
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE:
        return GB_ORIGIN_REASON_CERTIFICATE;
    case CURLE_SSL_CONNECT_ERROR:
        return GB_ORIGIN_REASON_TLS;
    case CURLE_OPERATION_TIMEDOUT:
        return GB_ORIGIN_REASON_TIMEOUT;
    case CURLE_GOT_NOTHING:
    case CURLE_SEND_ERROR:
    case CURLE_RECV_ERROR:
    case CURLE_PARTIAL_FILE:
    case CURLE_SEND_FAIL_REWIND:
    case CURLE_ABORTED_BY_CALLBACK:
        return GB_ORIGIN_REASON_DISCONNECTED;
    default:
        return GB_ORIGIN_REASON_INVALID;
    }
}

/* Returns the text for the log: libcurl's message, unless that would only report that one of our
 * callbacks ended the transfer. */
static const char *describe_failure(const struct gb_origin_fill *fill, CURLcode code)
{
    switch (code) {
    case CURLE_ABORTED_BY_CALLBACK:
    case CURLE_SEND_FAIL_REWIND:
        return "the connection closed before a response, and the request cannot be repeated";
    case CURLE_OK:
    case CURLE_WRITE_ERROR:
        return "the response's headers are malformed, too large or unexpected";
    default:
        return fill->transfer.attempt.error[0] != '\0' ? fill->transfer.attempt.error
                                                       : curl_easy_strerror(code);
    }
}

/* The log line omits the request target, which may contain a signature or a session id. */
void gb_origin_report(struct gb_origin_fill *fill, CURLcode code)
{
    GB_DEV_ASSERT(fill->transfer.easy != NULL);
    struct gb_origin_reports *reports = &fill->origin->reports;
    const int status = fill->head.cache.status;
    const enum gb_origin_reason reason = fill->paging.role == GB_ORIGIN_ROLE_PAGES && status >= 400
                                             ? GB_ORIGIN_REASON_STATUS
                                             : classify_failure(fill->transfer.easy, code);
    int64_t now_ms = fill->loop->now_ms;
    int64_t next_ms = atomic_load(&reports->next_ms[reason]);
    (void)atomic_fetch_add(&reports->unreported[reason], 1);
    /* Of the loops that find a line due, only the one that advances the time logs it. */
    if (now_ms < next_ms || !atomic_compare_exchange_strong(&reports->next_ms[reason], &next_ms,
                                                            now_ms + LOG_INTERVAL_MS)) {
        return;
    }
    char text[64];
    (void)snprintf(text, sizeof(text), "the origin responded with status %d", status);
    const char *error = text;
    if (reason != GB_ORIGIN_REASON_STATUS) {
        error = describe_failure(fill, code);
    }
    const struct gb_log_field fields[] = {
        GB_LOG_TEXT("reason", reason_names[reason]),
        GB_LOG_TEXT("error", error),
        GB_LOG_NUMBER("requests", atomic_exchange(&reports->unreported[reason], 0)),
    };
    gb_log_event(fill->loop->log, GOBLIN_LOG_WARN, "origin_failed", fields, 3);
}
