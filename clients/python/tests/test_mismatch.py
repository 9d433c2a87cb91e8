"""Configured nodes that belong to different clusters."""

import itertools
import subprocess
import sys
import tempfile
import threading
import time

from django.test import SimpleTestCase

from klatch.client import Client, KlatchError
from klatch.client.cluster import Settings

from . import BINARY, NODE, start_node
from .fake_nodes import respond
from .test_client import FakeClusterCase

JOB = """
import sys, django.conf
django.conf.settings.configure(
    SESSION_ENGINE="klatch.django", KLATCH={"APPLICATION": "test", "NODES": sys.argv[1:], "USER": len}
)
import klatch.django
klatch.django.logout_everywhere("ann")
"""


def ready(node_id):
    return respond(200, {"node": node_id, "id": node_id})


class MismatchTests(FakeClusterCase):
    def read(self):
        return self.klatch.call("GET /v1/session", "key", {})

    def assert_calls_fail(self, *nodes):
        before = [len(node.calls) for node in nodes]
        with self.assertRaises(KlatchError) as raised:
            self.read()
        self.assertEqual((raised.exception.code, raised.exception.status), ("different-clusters", 503))
        self.assertEqual([len(node.calls) for node in nodes], before)
        self.assertFalse(self.klatch.health()["available"])
        return raised.exception.detail

    def test_calls_fail_until_ten_seconds_have_shown_one_cluster(self):
        a, b = self.node("x-a"), self.node("y-b")
        with self.assertLogs("klatch", "ERROR") as log:
            self.connect(a, b)
            for _ in range(10):
                detail = self.assert_calls_fail(a, b)
                self.round(2)
        self.assertEqual(len(log.output), 1)
        self.assertTrue(a.address in detail and b.address in detail, detail)
        b.probe = ready("x-b")
        self.round(2)
        self.assert_calls_fail(a, b)
        for _ in range(5):
            self.round(2)
        self.assertEqual(self.read().status, 200)

    def test_load_balancer_with_two_clusters(self):
        balancer = self.node("x-a")
        names = itertools.cycle(["x-a", "y-b"])
        balancer.probe = lambda request: ready(next(names))(request)
        self.connect(balancer)
        self.round(2)
        self.assert_calls_fail(balancer)

    def test_node_that_is_not_ready_does_not_count(self):
        a, b = self.node("x-a"), self.node("y-b")
        b.probe = respond(503, b.member)
        self.connect(a, b)
        self.round(2)
        self.assertEqual(self.read().status, 200)

    def test_one_change_is_harmless_despite_a_slow_response_from_before(self):
        a, b = self.node("x-a"), self.node("x-b")
        self.connect(a, b)
        changed = threading.Event()
        probes = itertools.count()

        def slow(request):
            b.probe = ready("y-b")
            changed.wait(60)
            ready("x-b")(request)

        def restored(request):
            if next(probes):  # the client has seen the first response, and checks again
                changed.set()
            ready("y-a")(request)

        a.probe, b.probe = restored, slow
        with self.assertNoLogs("klatch", "ERROR"):
            self.round(2)
            changed.set()
            self.round(2)
        self.assertEqual(self.read().status, 200)


class RealNodeTests(SimpleTestCase):
    def test_job_cannot_revoke_right_after_its_start(self):
        for other, fails in ((NODE, False), (start_node(), True)):
            job = subprocess.run([sys.executable, "-c", JOB, NODE, other], capture_output=True, text=True)
            self.assertEqual((job.returncode != 0, "different-clusters" in job.stderr), (fails, fails), job.stderr)

    def test_restore_under_running_nodes_is_no_mismatch(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        store = f"sqlite:{directory}/klatch.db"
        client = Client(Settings([start_node(f"--name={name}", store=store) for name in "ab"], "", None, 10, True))
        self.addCleanup(client.cluster.close)

        def clusters():
            """Probe much more often than the client would, and return the clusters that are ready."""
            client.cluster.refresh()
            client.cluster.settle(60)
            self.assertEqual(client.cluster.mismatch, "")
            time.sleep(0.02)
            return [address.cluster if address.ready else None for address in client.cluster.addresses]

        while None in (before := clusters()):
            pass
        subprocess.check_output(
            [BINARY, "store", "backup", "--store", store, "backup"], cwd=directory, stderr=subprocess.STDOUT
        )
        command = [BINARY, "store", "restore", "--replace", "--store", store, "backup"]
        with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as restore:
            while {None, *before} & set(clusters()):
                self.assertFalse(restore.poll())
        self.assertEqual(client.call("GET /v1/users/ann/sessions", "ann", {"Klatch-Client": "test"}).status, 200)
