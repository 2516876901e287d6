"""Tests that the HTTP proxy never gives one user's page to another client, under concurrent random
traffic.

The origin server, from test_http_logins.py, authenticates connections as NTLM does. After a
handshake of two requests, "hello" and "proof", it treats every request on that connection as the
user's, and responds with the user's name. Two thirds of the clients have a user, and they sometimes
skip or abandon the handshake. A client must get its own name if it has logged in, and 401
otherwise.

GOBLIN_SEED picks each client's requests, and GOBLIN_ROUNDS how many connections it makes.
"""
import os
import random
from concurrent.futures import ThreadPoolExecutor

import test_http_logins as logins

SEED = int(os.environ.get("GOBLIN_SEED", "1"))
ROUNDS = int(os.environ.get("GOBLIN_ROUNDS", "42"))
CLIENTS = 12


class Traffic(logins.Clients):
    more = "--threads", "2", "--admin", "0"

    def visit(self, rng, user):
        """Makes one connection, which may log in, and may be left at any step."""
        send, known = self.connect(), False
        steps = ["hello", "proof"][:rng.choice((0, 1, 2, 2, 2))] if user else []
        for step in steps:
            status, body = send(self.path, {"Authorization": f"{rng.choice(logins.SCHEMES)}{step}:{user}"})
            known = step == "proof"
            self.assertEqual((status, body), (200, user.encode()) if known else (401, b"who?"))
        for _ in range(rng.randrange(6)):
            method, target = rng.choice(("GET", "GET", "POST")), f"{self.path}/{rng.randrange(3)}"
            response = send(target, None, method, rng.randbytes(rng.choice((1, 100_000))) if method == "POST" else None)
            self.assertEqual(response, (200, user.encode()) if known else (401, b"who?"))
            self.assertEqual(send(self.path + "/public"), (200, b"for all"))
        if known and rng.random() < 0.3:
            send.connection.request("GET", self.path + rng.choice(("/large", "/unfinished")))
        send.connection.close()

    def test_each_client_gets_only_its_own_pages(self):
        def run(number):
            rng = random.Random(f"{SEED}/{number}")
            for _ in range(ROUNDS):
                self.visit(rng, f"user{number}" if number % 3 else None)
        print(f"GOBLIN_SEED={SEED}", flush=True)
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(run, range(CLIENTS)))
        self.expect_no_leak()
