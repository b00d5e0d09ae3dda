"""What the drivers do for every protocol."""

import unittest
from unittest.mock import patch

from stampede import _drivers


class Unanswered(_drivers.Protocol):
    """A protocol that never finishes, and has no timer of its own."""

    def open(self):
        yield from ()

    def step(self, now):
        pass

    def finish(self):
        yield from self.until(_drivers.OPEN_OR_CLOSE, lambda: False, "commands are unanswered")


class Dropping(unittest.TestCase):
    def test_a_dropped_object_gives_up_and_logs_why(self):
        with patch.object(_drivers, "CLOSE_TIMEOUT", 0.01), self.assertLogs("stampede") as logged:
            driver = _drivers.ThreadDriver(Unanswered(), None)
            with self.assertWarns(ResourceWarning):
                driver.drop("object")
            driver._thread.join()
        self.assertIn("timed out: commands are unanswered", logged.output[0])
