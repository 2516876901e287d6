"""Environments that preload wrong_clock.c, built as `library`, into a node."""
import os
import pathlib


def preloading(library, **variables):
    options = os.environ.get('ASAN_OPTIONS', '') + ':verify_asan_link_order=0'
    return {'LD_PRELOAD': library, 'ASAN_OPTIONS': options, **variables}


def script_clock(program, library):
    """A sanitizer slows long scripts beyond the server's time limit. So for a sanitized program this stops that
    limit's clock. Other builds must meet the limit."""
    if b'__sanitizer_' in pathlib.Path(program).read_bytes():
        return preloading(library, WRONG_CLOCK_STOPS_COARSE='1')
    return None
