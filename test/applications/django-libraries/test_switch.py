"""The rolling deployment from Redis to klatch, with the code in the guide."""

import contextlib
import re
from unittest import TestCase

from servers import KLATCH, ROOT, Site

GUIDE = (ROOT / "docs" / "frameworks" / "django.md").read_text()


class SwitchTests(TestCase):
    def setUp(self):
        self.site = Site(self.enterContext(contextlib.ExitStack()), nodes=1)
        self.redis = self.site.start_redis()

    def old_reads(self, *servers):
        """Edit a row on each server in turn, and return how many of the following reads get an old value."""
        count = 0
        for number, writer in enumerate(servers * 5):
            writer("write_memoize", f"title {number}")
            count += sum(server("read_memoize") != f"title {number}" for server in servers)
        return count

    def assert_share_one_cache(self, step, first, second):
        self.assertEqual(self.old_reads(first, second), 0)
        self.assertEqual([server("call", "add", step, 0) for server in (first, second)], [True, False])
        self.assertEqual([server("call", "incr", step) for server in (first, second)], [1, 2])

    def test_servers_on_different_caches_show_old_values(self):
        on_redis = self.site.serve({"default": self.redis})
        for other in (KLATCH, {"BACKEND": "django.core.cache.backends.dummy.DummyCache"}):
            self.assertGreater(self.old_reads(on_redis, self.site.serve({"default": other})), 0)

    def test_guides_procedure_shows_no_old_value_and_can_be_undone(self):
        [backend, settings, switch, undo] = re.findall(
            r"```\w+\n(.*?)```", GUIDE.partition("## Moving the cache")[2], re.S
        )[:4]
        (self.site.directory / "switching.py").write_text(backend)
        scope = {"CACHES": {"default": self.redis}}
        exec(settings, scope)

        on_redis = self.site.serve({"default": self.redis})
        first, second = (self.site.serve(scope["CACHES"]) for _ in range(2))
        on_klatch = self.site.serve({"default": KLATCH})
        self.assert_share_one_cache("first-deployment", on_redis, first)
        self.assert_share_one_cache("before-the-switch", first, second)
        self.site.run_shell(scope["CACHES"], switch)
        self.assert_share_one_cache("after-the-switch", second, first)
        self.assert_share_one_cache("second-deployment", on_klatch, second)

        second("write_memoize", "latest")
        self.site.run_shell(scope["CACHES"], undo)
        self.assertEqual(first("read_memoize"), "latest")
        self.assert_share_one_cache("undone", first, on_redis)
