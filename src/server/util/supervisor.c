/*
 * Sends the server's notifications to systemd, through libsystemd. No other file depends on that
 * library, and a build without it gets the stubs at the end of this file. supervisor.h describes
 * the functions.
 */
#include "server/util/supervisor.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

bool gb_supervisor_is_waiting(void)
{
    return getenv("NOTIFY_SOCKET") != NULL;
}

#ifdef GOBLIN_SYSTEMD

#include <systemd/sd-daemon.h>

bool gb_supervisor_is_supported(void)
{
    return true;
}

void gb_supervisor_notify(const char *format, ...)
{
    char text[128];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    (void)sd_notify(0, text);
}

uint64_t gb_supervisor_watchdog_us(void)
{
    uint64_t timeout_us = 0;
    return sd_watchdog_enabled(0, &timeout_us) > 0 ? timeout_us : 0;
}

#else

bool gb_supervisor_is_supported(void)
{
    return false;
}

void gb_supervisor_notify(const char *format, ...)
{
    (void)format;
}

uint64_t gb_supervisor_watchdog_us(void)
{
    return 0;
}

#endif
