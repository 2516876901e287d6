/* Writes the headers of Markdown tables: see markdown.h. */
#include "bench/util/markdown.h"

#include <stdarg.h>

void gb_markdown_header(FILE *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)vfprintf(out, format, arguments);
    va_end(arguments);
    size_t bars = 0;
    for (const char *at = format; *at; at++) {
        if (*at == '|') {
            bars++;
        }
    }
    gb_markdown_end_header(out, bars - 1);
}

void gb_markdown_end_header(FILE *out, size_t columns)
{
    (void)fputs("\n|", out);
    for (size_t i = 0; i < columns; i++) {
        (void)fputs("---|", out);
    }
    (void)fputc('\n', out);
}
