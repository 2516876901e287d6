"""get_expired, get_flushed and idle_kicks count what memcached counts."""
import time

from harness import Case, wait_for

KEYS = [f"key{i}" for i in range(20)]


class Counts(Case):
    def causes(self, client):
        stats = client.stats()
        return int(stats["get_expired"]), int(stats["get_flushed"])

    def miss_twice(self, client):
        for key in 2 * (KEYS + ["never-stored"]):
            self.assertIsNone(client.get(key))

    def test_the_first_miss_of_an_expired_key_counts_even_after_its_removal(self):
        client = self.connect(self.start("--test-clock").port)
        for key in KEYS:
            self.assertEqual(client.ask(f"set {key} 0 100 1\r\nx"), "STORED")
        self.assertEqual(client.ask("debugtime 200"), "OK")
        self.assertIsNone(client.get(KEYS[0]))
        wait_for(lambda: client.stats()["curr_items"] == "0", "the removal")
        self.miss_twice(client)
        self.assertEqual(self.causes(client), (len(KEYS), 0))
        self.assertEqual(client.ask("stats reset"), "RESET")
        self.assertEqual(self.causes(client), (0, 0))

    def test_the_first_miss_of_a_flushed_key_counts_unless_it_was_stored_again(self):
        client = self.connect(self.start().port)
        for key in KEYS:
            self.assertEqual(client.set(key, "x"), "STORED")
        self.assertEqual(client.ask("flush_all"), "OK")
        self.assertEqual(client.set(KEYS[0], "x"), "STORED")
        self.assertEqual(client.ask(f"delete {KEYS[0]}"), "DELETED")
        self.miss_twice(client)
        self.assertEqual(self.causes(client), (0, len(KEYS) - 1))

    def test_an_idle_connection_counts_and_one_that_leaves_does_not(self):
        for idle_s in (1, 4, 16):
            port = self.start("-t", "1", "-o", f"idle_timeout={idle_s}").port
            begun = time.monotonic()
            try:
                self.check_serves(port)
                self.assertEqual(self.connect(port).file.read(), b"")
                begun += idle_s
                self.assertEqual(self.connect(port).stats()["idle_kicks"], "1")
                return
            except (AssertionError, ConnectionError, ValueError):
                # Only a delay as long as the timeout can make the other connections idle too.
                if time.monotonic() - begun < 0.9 * idle_s or idle_s == 16:
                    raise
