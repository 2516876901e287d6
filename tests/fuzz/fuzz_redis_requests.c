/* Fuzz: Redis requests and their numbers. Commands end at the same bytes however the input is
 * split, and a score that was read can be written and read again. */
#include "fuzz/fuzz.h"
#include "proto/redis/resp.h"
#include "proto/redis/resp_number.h"

static void check_numbers(struct goblin_slice word)
{
    char text[GB_RESP_DECIMAL_MAX];
    int64_t integer = 0;
    double score = 0;
    double again = 0;
    long double decimal = 0;
    if (gb_resp_parse_integer(word, &integer)) {
        GB_ASSERT(gb_resp_format_integer(text, integer) == word.len &&
                  memcmp(text, word.data, word.len) == 0);
    }
    if (gb_resp_parse_score(word, &score)) {
        size_t len = gb_resp_format_score(text, score);
        GB_ASSERT(len < GB_RESP_NUMBER_MAX);
        GB_ASSERT(gb_resp_parse_score((struct goblin_slice){text, len}, &again) && again == score);
    }
    if (gb_resp_parse_decimal(word, &decimal)) {
        GB_ASSERT(gb_resp_format_decimal(text, decimal) < sizeof(text));
    }
}

/* Scans input that arrives `step` bytes at a time. Returns a checksum of its commands. */
static uint64_t scan_all(const uint8_t *data, size_t size, size_t step)
{
    struct gb_resp_scanner scanner = {};
    struct gb_resp_scan scan = {.bulk_max = 1000};
    uint64_t sum = 0;
    for (size_t at = 0, arrived = 0;;) {
        enum gb_resp_status status =
            gb_resp_scan(&scanner, (struct goblin_slice){data + at, arrived - at}, &scan);
        at += scan.used;
        GB_ASSERT(at <= arrived);
        if (status == GB_RESP_BAD || (status == GB_RESP_MORE && arrived == size)) {
            return sum + status;
        }
        if (status == GB_RESP_MORE) {
            arrived = gb_min(arrived + step, size);
            continue;
        }
        GB_ASSERT(scan.used >= (scanner.count > 0 ? 2u : 1u));
        for (unsigned i = 0; step == size && i < gb_min(scanner.begun, GB_RESP_WORDS); i++) {
            check_numbers(scan.words[i]);
        }
        sum = (sum * 31 + at) * 31 + scanner.count;
        scanner = (struct gb_resp_scanner){};
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    unsigned char copy[4096];
    if (size == 0 || size > sizeof(copy)) {
        return 0;
    }
    GB_ASSERT(scan_all(data, size, size) == scan_all(data, size, 1 + size % 3));
    struct goblin_slice line = {memcpy(copy, data, size), size};
    size_t len = 0;
    for (unsigned char *to = copy; gb_resp_next_word(&line, to, &len) == GB_RESP_MORE; to += len) {
        GB_ASSERT(to + len <= (const unsigned char *)line.data);
        check_numbers((struct goblin_slice){to, len});
    }
    return 0;
}
