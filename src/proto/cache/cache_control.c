/*
 * Parses Cache-Control and applies the caching rules: see cache_control.h. Section numbers refer to
 * RFC 9111.
 */
#include "proto/cache/cache_control.h"

#include <errno.h>

#include "base/bits.h"
#include "base/macros.h"

void gb_cache_control_init(struct gb_cache_control *control)
{
    *control = (struct gb_cache_control){
        .max_age_s = GB_CACHE_CONTROL_ABSENT,
        .s_maxage_s = GB_CACHE_CONTROL_ABSENT,
        .min_fresh_s = GB_CACHE_CONTROL_ABSENT,
        .stale_if_error_s = GB_CACHE_CONTROL_ABSENT,
        .stale_while_revalidate_s = GB_CACHE_CONTROL_ABSENT,
    };
}

/* Parses delta-seconds, quoted or not (5.2 asks recipients to accept both). Returns 0, which means
 * stale, if the text is not a number. */
static int64_t parse_seconds(struct gb_http_text text)
{
    text = gb_http_text_trim(text);
    if (text.len >= 2 && text.at[0] == '"' && text.at[text.len - 1] == '"') {
        text = (struct gb_http_text){text.at + 1, text.len - 2};
    }
    uint64_t value = 0;
    (void)gb_http_text_number(text, &value); /* leaves 0 if invalid; saturates on overflow */
    return (int64_t)gb_min(value, (uint64_t)GB_CACHE_CONTROL_AGE_MAX);
}

/* Sets a duration. Of two, the shorter counts: a web server may add a lifetime to every response,
 * also to one that the application has given max-age=0. */
static void set_seconds(int64_t *field, struct gb_http_text value)
{
    const int64_t seconds = parse_seconds(value);
    if (*field == GB_CACHE_CONTROL_ABSENT || seconds < *field) {
        *field = seconds;
    }
}

void gb_cache_control_set_flag(struct gb_cache_control *control, struct gb_http_text name,
                               bool value)
{
    const struct {
        struct gb_http_text name;
        bool *flag;
    } flags[] = {
        {GB_HTTP_TEXT("no-store"), &control->no_store},
        {GB_HTTP_TEXT("no-cache"), &control->no_cache},
        {GB_HTTP_TEXT("no-transform"), &control->no_transform},
        {GB_HTTP_TEXT("only-if-cached"), &control->only_if_cached},
        {GB_HTTP_TEXT("must-revalidate"), &control->must_revalidate},
        {GB_HTTP_TEXT("must-understand"), &control->must_understand},
        {GB_HTTP_TEXT("proxy-revalidate"), &control->proxy_revalidate},
        {GB_HTTP_TEXT("private"), &control->is_private},
        {GB_HTTP_TEXT("public"), &control->is_public},
        {GB_HTTP_TEXT("immutable"), &control->immutable},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(flags); i++) {
        if (gb_http_text_same_name(name, flags[i].name)) {
            *flags[i].flag = value;
        }
    }
}

static void add_directive(struct gb_cache_control *control, struct gb_http_text name,
                          struct gb_http_text value)
{
    const struct {
        struct gb_http_text name;
        int64_t *field;
    } ages[] = {
        {GB_HTTP_TEXT("max-age"), &control->max_age_s},
        {GB_HTTP_TEXT("s-maxage"), &control->s_maxage_s},
        {GB_HTTP_TEXT("min-fresh"), &control->min_fresh_s},
        {GB_HTTP_TEXT("stale-if-error"), &control->stale_if_error_s},
        {GB_HTTP_TEXT("stale-while-revalidate"), &control->stale_while_revalidate_s},
    };
    gb_cache_control_set_flag(control, name, true);
    for (size_t i = 0; i < GB_ARRAY_LEN(ages); i++) {
        if (gb_http_text_same_name(name, ages[i].name)) {
            set_seconds(ages[i].field, value);
        }
    }
}

/* Tolerates origins that separate directives with semicolons. Of such directives, only private,
 * no-store and no-cache are recognized, which restrict caching. */
static void add_restrictions(struct gb_cache_control *control, struct gb_http_text element)
{
    const char *end = element.at + element.len;
    for (const char *at = element.at; at < end && memchr(at, '"', (size_t)(end - at)) == NULL;) {
        const char *stop = memchr(at, ';', (size_t)(end - at));
        const struct gb_http_text name = gb_http_text_trim(
            (struct gb_http_text){at, (size_t)((stop != NULL ? stop : end) - at)});
        if (gb_http_text_same_name(name, GB_HTTP_TEXT("private"))) {
            control->is_private = true;
        }
        if (gb_http_text_same_name(name, GB_HTTP_TEXT("no-store"))) {
            control->no_store = true;
        }
        if (gb_http_text_same_name(name, GB_HTTP_TEXT("no-cache"))) {
            control->no_cache = true;
        }
        at = stop != NULL ? stop + 1 : end;
    }
}

void gb_cache_control_add(struct gb_cache_control *control, struct gb_http_text field)
{
    struct gb_http_text element;
    while (gb_http_text_next(&field, &element)) {
        const char *equals = memchr(element.at, '=', element.len);
        struct gb_http_text name = element;
        struct gb_http_text value = {NULL, 0};
        if (equals != NULL) {
            name.len = (size_t)(equals - element.at);
            value = (struct gb_http_text){equals + 1, element.len - name.len - 1};
        }
        add_directive(control, gb_http_text_trim(name), value);
        add_restrictions(control, element);
    }
}

int64_t gb_cache_control_age_field(struct gb_http_text field)
{
    uint64_t value = 0;
    struct gb_http_text first;
    if (!gb_http_text_next(&field, &first) || gb_http_text_number(first, &value) == -EINVAL) {
        return GB_CACHE_CONTROL_ABSENT;
    }
    return (int64_t)gb_min(value, (uint64_t)GB_CACHE_CONTROL_AGE_MAX);
}

/* Returns whether a status may be cached without explicit permission (RFC 9110, 15.1). 206 is left
 * out. */
static bool is_cacheable_by_default(int status)
{
    static const int statuses[] = {200, 203, 204, 300, 301, 308, 404, 405, 410, 414, 501};
    for (size_t i = 0; i < GB_ARRAY_LEN(statuses); i++) {
        if (statuses[i] == status) {
            return true;
        }
    }
    return false;
}

bool gb_cache_control_lacks_lifetime(const struct gb_cache_response *response)
{
    const struct gb_cache_control *control = &response->control;
    return !control->no_cache && control->max_age_s == GB_CACHE_CONTROL_ABSENT &&
           control->s_maxage_s == GB_CACHE_CONTROL_ABSENT &&
           response->expires_s == GB_CACHE_CONTROL_ABSENT;
}

bool gb_cache_control_allows_guess(const struct gb_cache_response *response)
{
    return response->modified_s != GB_CACHE_CONTROL_ABSENT &&
           (response->control.is_public || is_cacheable_by_default(response->status));
}

bool gb_cache_control_may_store(const struct gb_cache_response *response,
                                const struct gb_cache_control *request)
{
    const struct gb_cache_control *control = &response->control;
    bool understood = is_cacheable_by_default(response->status) || response->status == 302 ||
                      response->status == 303 || response->status == 307;
    if (response->status < 200 || response->status == 206 || response->status == 304 ||
        response->vary_all || control->is_private || request->no_store) {
        return false;
    }
    /* must-understand overrides no-store, but only for a status that this cache knows (5.2.2.3). */
    if (control->must_understand ? !understood : control->no_store) {
        return false;
    }
    if (response->with_cookie && gb_cache_control_lacks_lifetime(response)) {
        return false;
    }
    if (response->authorized && !control->is_public && !control->must_revalidate &&
        control->s_maxage_s == GB_CACHE_CONTROL_ABSENT) {
        return false; /* section 3.5 */
    }
    return control->is_public || control->max_age_s != GB_CACHE_CONTROL_ABSENT ||
           control->s_maxage_s != GB_CACHE_CONTROL_ABSENT ||
           response->expires_s != GB_CACHE_CONTROL_ABSENT ||
           is_cacheable_by_default(response->status);
}

static int64_t date_of(const struct gb_cache_response *response)
{
    return response->date_s != GB_CACHE_CONTROL_ABSENT ? response->date_s : response->received_s;
}

static int64_t not_negative(int64_t value)
{
    return value > 0 ? value : 0;
}

int64_t gb_cache_control_lifetime(const struct gb_cache_response *response)
{
    const struct gb_cache_control *control = &response->control;
    if (control->s_maxage_s != GB_CACHE_CONTROL_ABSENT) {
        return control->s_maxage_s;
    }
    if (control->max_age_s != GB_CACHE_CONTROL_ABSENT) {
        return control->max_age_s;
    }
    if (response->expires_s != GB_CACHE_CONTROL_ABSENT) {
        return not_negative(response->expires_s - date_of(response));
    }
    return response->assumed_lifetime_s;
}

int64_t gb_cache_control_age(const struct gb_cache_response *response, int64_t now_s)
{
    int64_t apparent = not_negative(response->received_s - date_of(response));
    int64_t delay = not_negative(response->received_s - response->requested_s);
    int64_t corrected = not_negative(response->age_s) + delay;
    int64_t initial = apparent > corrected ? apparent : corrected;
    return initial + not_negative(now_s - response->received_s);
}

/* Returns whether the response must not be served stale, even if the origin is unreachable
 * (5.2.2.2, 5.2.2.8; s-maxage implies this too, 5.2.2.10). */
static bool forbids_stale(const struct gb_cache_control *control)
{
    return control->must_revalidate || control->proxy_revalidate || control->no_cache ||
           control->s_maxage_s != GB_CACHE_CONTROL_ABSENT;
}

enum gb_cache_use gb_cache_control_use(const struct gb_cache_response *response,
                                       const struct gb_cache_control *request, int64_t now_s)
{
    const struct gb_cache_control *control = &response->control;
    const enum gb_cache_use must_validate =
        request->only_if_cached ? GB_CACHE_IMPOSSIBLE : GB_CACHE_VALIDATE;
    int64_t age = gb_cache_control_age(response, now_s);
    /* Seconds since the response became stale; negative while it is fresh. */
    int64_t stale_s = age - gb_cache_control_lifetime(response);
    if (control->no_cache || request->no_cache ||
        (request->max_age_s != GB_CACHE_CONTROL_ABSENT && age > request->max_age_s) ||
        (request->min_fresh_s != GB_CACHE_CONTROL_ABSENT && -stale_s < request->min_fresh_s)) {
        return must_validate;
    }
    if (stale_s < 0) {
        return GB_CACHE_FRESH;
    }
    /* s-maxage normally forbids serving stale, but RFC 5861 lets the origin explicitly allow it for
     * a while. */
    bool strict = control->must_revalidate || control->proxy_revalidate;
    if (!strict && control->stale_while_revalidate_s > stale_s) {
        return request->only_if_cached ? GB_CACHE_FRESH : GB_CACHE_BEHIND;
    }
    return must_validate;
}

bool gb_cache_control_use_on_error(const struct gb_cache_response *response,
                                   const struct gb_cache_control *request, int64_t now_s)
{
    const struct gb_cache_control *control = &response->control;
    int64_t stale_s = gb_cache_control_age(response, now_s) - gb_cache_control_lifetime(response);
    if (control->must_revalidate || control->proxy_revalidate || control->no_cache ||
        request->no_cache) {
        return false;
    }
    return stale_s < 0 || control->stale_if_error_s > stale_s;
}

bool gb_cache_control_use_offline(const struct gb_cache_response *response,
                                  const struct gb_cache_control *request, int64_t now_s)
{
    int64_t lifetime = gb_cache_control_lifetime(response);
    bool wants_fresh = request->no_cache || request->max_age_s != GB_CACHE_CONTROL_ABSENT ||
                       request->min_fresh_s != GB_CACHE_CONTROL_ABSENT;
    return !wants_fresh && !forbids_stale(&response->control) && lifetime > 0 &&
           gb_cache_control_age(response, now_s) - lifetime < GB_CACHE_CONTROL_OFFLINE_MAX;
}
