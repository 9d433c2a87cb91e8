"""Settings as people type them, and files as Windows saves them."""

import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from klatch.client.options import parse_options


def parse(given=None, **environment):
    with mock.patch.dict(os.environ, environment, clear=True):
        return parse_options(given or {}, {}, str)


class OptionsTest(unittest.TestCase):
    def test_nodes_may_have_any_separator(self):
        for text in ("http://a http://b", "http://a;http://b", ",http://a,\r\n http://b,"):
            for options in (parse(KLATCH_NODES=text), parse({"NODES": text}), parse({"NODES": text.split(",")})):
                self.assertEqual(options["NODES"], ["http://a", "http://b"])

    def test_separators_alone_are_no_nodes(self):
        with self.assertRaisesRegex(ValueError, "NODES must be a list of URLs"):
            parse(KLATCH_NODES=",")

    def test_discovery_may_be_spelled_otherwise(self):
        self.assertIs(parse(KLATCH_DISCOVERY="Off\r")["DISCOVERY"], False)

    def test_token_file_may_come_from_windows_unless_it_is_in_utf_16(self):
        file = Path(self.enterContext(tempfile.TemporaryDirectory()), "token")
        file.write_bytes("token\r\n".encode("utf-8-sig"))
        self.assertEqual(parse(KLATCH_TOKEN_FILE=str(file))["TOKEN"], "token")
        file.write_bytes("token\r\n".encode("utf-16"))
        with self.assertRaisesRegex(ValueError, r"KLATCH_TOKEN_FILE: .*in UTF-8"):
            parse(KLATCH_TOKEN_FILE=str(file))
