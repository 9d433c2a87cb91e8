"""The queue that renews the locks of a process."""

import functools
import queue
import threading
from unittest import TestCase, mock

from klatch.client.renewals import Renewals


@mock.patch.multiple("klatch.client.renewals", RENEWAL_INTERVAL=0.01, MAX_RENEWALS=3)
class RenewalsTests(TestCase):
    def test_hung_renewals_run_side_by_side_up_to_the_limit(self):
        def renew(number):
            started.put(number)
            responded.wait(60)

        started = queue.Queue()
        responded = threading.Event()
        self.addCleanup(responded.set)
        renewals = Renewals()
        for number in range(10):
            renewals.schedule(functools.partial(renew, number))
        self.assertEqual({started.get(timeout=60) for _ in range(3)}, {0, 1, 2})
        self.assertRaises(queue.Empty, started.get, timeout=0.1)
        responded.set()
        self.assertEqual({started.get(timeout=60) for _ in range(7)}, set(range(3, 10)))
