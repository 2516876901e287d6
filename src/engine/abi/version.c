/* The version of the library. */
#include <goblin/version.h>

const char *goblin_version(void)
{
    return GOBLIN_VERSION_STRING;
}

int goblin_version_number(void)
{
    return GOBLIN_VERSION_NUMBER;
}
