"""Tests that a server in store mode holds as many objects as it logs at its start.

test_capacity.py explains the estimate, and makes the same comparison for a cache. Filling the
stores takes minutes under a sanitizer, so it is a test of its own.
"""
from resp import new_site
from test_capacity import expect_estimates_within_5_percent


def test_as_many_objects_fit_into_a_store(site):
    expect_estimates_within_5_percent(site, "store")


fixture = new_site
