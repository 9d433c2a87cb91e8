"""The bytes on a connection."""

import math
import random
from unittest import TestCase, mock

import h11

from klatch.client.connection import Connection, Request, Response

from . import SEQUENCES

HOSTILE = [*map(chr, range(0x100)), "\r\n", "\r\n ", "\r\nA: b", "\r\n\r\nGET / HTTP/1.1", "\u2028", "\u010a", "\ud800"]


def receive(*reads):
    """Return the response in some reads, after which the stream ends, and whether the connection may be reused."""
    sock = mock.Mock(send=len, recv=mock.Mock(side_effect=[*filter(None, reads), b""]))
    connection = Connection(sock, mock.Mock())
    return connection.exchange(b"request", math.inf, 1000), connection.keep_alive


class RequestTests(TestCase):
    def test_request_is_refused_or_means_the_same_to_an_independent_parser(self):
        rng = random.Random(1)
        texts = [form.format(text) for text in HOSTILE for form in ("{}s3cret", "s3cret{}x", "s3cret{}")]
        texts += ["s3cret" + "".join(rng.choices(HOSTILE, k=3)) for _ in range(30 * SEQUENCES)]
        accepted = 0
        for text in texts:
            for path, host, proof in ((f"/{text}", "a", "b"), ("/", text, "b"), ("/", "a", text)):
                body = ascii(text).encode()
                try:
                    data = Request("POST", path, {"Host": host, "Klatch-Proof": proof}, body).encode()
                except ValueError as error:
                    self.assertNotIn("s3cret", repr(error))
                    continue
                accepted += 1
                server = h11.Connection(h11.SERVER)
                server.receive_data(data)
                head = server.next_event()
                got = [head.target, *[value for _, value in head.headers], server.next_event().data]
                want = [path, host.strip(" "), proof.strip(" "), str(len(body)), body.decode()]
                self.assertEqual([part.decode("ascii") for part in got], want)
                self.assertEqual(server.trailing_data, (b"", False))
        self.assertGreater(accepted, 9 * 94)  # each visible character in each place


class ResponseTests(TestCase):
    head = b"HTTP/1.1 200 OK\r\nklatch-PROOF: proof\r\nKlatch-Node: n1\r\n"
    sized = head + b"Content-Length: 2\r\n\r\n{}"
    chunked = head + b"Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n"
    hinted = b"HTTP/1.1 103 Early Hints\r\nLink: </>\r\n\r\n" + sized

    def test_response_may_be_split_anywhere(self):
        for data, keep_alive in (
            (self.sized, True),
            (self.chunked, True),
            (self.hinted, True),
            (self.sized.replace(b"1.1", b"1.0"), False),
            (self.sized.replace(b"OK", b"OK\r\nConnection: close"), False),
            (self.head + b"\r\n{}", False),
        ):
            for i in range(len(data)):
                self.assertEqual(receive(data[:i], data[i:]), (Response(200, "proof", "n1", b"{}"), keep_alive))

    def test_truncated_or_malformed_response_fails(self):
        for data in (
            *[whole[:i] for whole in (self.sized, self.chunked, self.hinted) for i in range(len(whole))],
            *[self.sized + self.sized[: i + 1] for i in range(len(self.sized))],
            self.chunked.replace(b"OK", b"OK\r\nContent-Length: 2"),
            self.sized.replace(b"n1", b"x" * 1000),
            b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: other\r\n\r\n",
        ):
            with self.subTest(data=data):
                self.assertRaises(ConnectionError, receive, data)

    def test_second_response_is_refused_inside_an_except_clause(self):
        try:
            raise AttributeError
        except AttributeError:  # which is where Django loads a session
            self.assertRaises(ConnectionError, receive, self.sized * 2)

    def test_parser_does_not_swallow_the_exception_of_a_signal_handler(self):
        with mock.patch("klatch.client.connection._Reader.on_body", side_effect=SystemExit):
            self.assertRaises(SystemExit, receive, self.sized)
