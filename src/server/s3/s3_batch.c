/* Finds the keys of a batch delete: see s3_batch.h. */
#include "server/s3/s3_batch.h"

#include <expat.h>

#define DEPTH_MAX 8u

struct s3_delete_batch {
    XML_Parser parser;
    void (*visit)(void *arg, struct gb_http_text key);
    void *arg;
    unsigned depth;
    unsigned count;
    /* The parser is inside a Key element, whose text so far is the `len` bytes of `key`. */
    bool in_key;
    size_t len;
    char key[GB_S3_OBJECT_KEY_MAX];
};

static void stop_parser(struct s3_delete_batch *batch)
{
    (void)XML_StopParser(batch->parser, XML_FALSE);
}

/* Recognizes a Key element with any namespace prefix, and rejects elements nested in one. */
static void on_start(void *arg, const XML_Char *name, const XML_Char **attributes)
{
    struct s3_delete_batch *batch = arg;
    const char *colon = strchr(name, ':');
    (void)attributes;
    if (!batch->in_key) {
        batch->depth++;
    }
    if (batch->in_key || batch->depth > DEPTH_MAX) {
        stop_parser(batch);
    }
    batch->in_key = strcmp(colon != NULL ? colon + 1 : name, "Key") == 0;
    batch->len = 0;
}

static void on_text(void *arg, const XML_Char *text, int len)
{
    struct s3_delete_batch *batch = arg;
    if (batch->in_key && (size_t)len > sizeof(batch->key) - batch->len) {
        stop_parser(batch);
    } else if (batch->in_key) {
        memcpy(batch->key + batch->len, text, (size_t)len);
        batch->len += (size_t)len;
    }
}

static void on_end(void *arg, const XML_Char *name)
{
    struct s3_delete_batch *batch = arg;
    (void)name;
    if (batch->in_key) {
        batch->count++;
        if (batch->count > GB_S3_BATCH_KEYS_MAX) {
            stop_parser(batch);
        } else {
            batch->visit(batch->arg, (struct gb_http_text){batch->key, batch->len});
        }
    }
    batch->in_key = false;
    batch->depth--;
}

/* Rejects any document type declaration. */
static void on_doctype(void *arg, const XML_Char *name, const XML_Char *system_id,
                       const XML_Char *public_id, int has_subset)
{
    (void)name;
    (void)system_id;
    (void)public_id;
    (void)has_subset;
    stop_parser(arg);
}

bool gb_s3_batch_parse(struct gb_http_text body, void (*visit)(void *arg, struct gb_http_text key),
                       void *arg)
{
    struct s3_delete_batch batch = {.visit = visit, .arg = arg};
    if (body.len > 0 && body.len <= GB_S3_BATCH_BODY_MAX) {
        batch.parser = XML_ParserCreate(NULL);
    } else {
        batch.parser = NULL;
    }
    if (batch.parser == NULL) {
        return false;
    }
    XML_SetUserData(batch.parser, &batch);
    XML_SetElementHandler(batch.parser, on_start, on_end);
    XML_SetCharacterDataHandler(batch.parser, on_text);
    XML_SetStartDoctypeDeclHandler(batch.parser, on_doctype);
    bool parsed = XML_Parse(batch.parser, body.at, (int)body.len, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(batch.parser);
    return parsed && batch.count > 0;
}
