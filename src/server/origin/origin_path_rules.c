/* The origin's side of the rules by path: see origin_path_rules.h. */
#include "server/origin/origin_path_rules.h"

#include "base/explain.h"
#include "server/origin/origin_internal.h"

int gb_origin_path_rules_check(const struct gb_origin_options *options, struct goblin_error *error)
{
    for (enum gb_path_rule kind = 0; kind < GB_PATH_RULE_KINDS; kind++) {
        const struct gb_path_rule_list *list = &options->path_rules.of[kind];
        const char *option = gb_path_rules_option(kind);
        if (list->count > 0 && (options->s3 || !options->proxy)) {
            return gb_explain_option(error, "%s %s", option,
                                     options->s3 ? "cannot be used with --s3" : "needs --proxy");
        }
        for (unsigned i = 0; i < list->count; i++) {
            const char *problem = gb_path_rules_diagnose(kind, list->items[i]);
            if (problem != NULL) {
                return gb_explain_option(error, "%s %.200s: %s", option, list->items[i], problem);
            }
        }
    }
    return GOBLIN_OK;
}

void gb_origin_path_rules_drop_cookies(struct gb_origin_fill *fill)
{
    const struct gb_http_text key = {fill->request.base.data, fill->request.base.len};
    struct gb_http_text rest = {fill->response.bytes, fill->response.len};
    struct gb_http_text name;
    struct gb_http_text value;
    /* A signed request has kept its cookies. Its response may be personal, and Set-Cookie is what
     * keeps it out of the store. */
    if (!gb_path_rules_drop_cookies(&fill->origin->options.path_rules, key) ||
        gb_origin_head_find(fill->request.lines, GB_HTTP_TEXT("Cookie")).at != NULL) {
        return;
    }
    while (gb_origin_head_next(&rest, &name, &value)) {
        if (gb_http_text_same_name(name, GB_HTTP_TEXT("Set-Cookie"))) {
            fill->response.bytes[name.at - fill->response.bytes] = ' '; /* the parser skips it */
        }
    }
}
