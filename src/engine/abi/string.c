/* Turns a C string into a slice, the form in which the public calls take keys and values. */
#include <string.h>

#include <goblin/goblin.h>

struct goblin_slice goblin_string(const char *text)
{
    return (struct goblin_slice){text, text != NULL ? strlen(text) : 0};
}
