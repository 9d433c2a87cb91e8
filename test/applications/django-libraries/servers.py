"""Starts klatch nodes, Redis and the project in shop on loopback. Each process ends with the given ExitStack."""

import contextlib
import http.client
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
BINARY = os.environ.get("KLATCH_BINARY") or ROOT / "bin" / "klatch"
KLATCH = {"BACKEND": "klatch.django.KlatchCache", "LOCATION": "shop"}


def until(condition):
    deadline = time.monotonic() + 120
    while True:
        with contextlib.suppress(OSError):
            if result := condition():
                return result
        assert time.monotonic() < deadline, "the condition is still false"
        time.sleep(0.05)


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def fetch(port, path, body=None, headers=None):
    """Return the response to a GET, or to a POST if there is a body. Its text is in the attribute text."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=120)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        response = connection.getresponse()
        response.text = response.read().decode()
        return response


class Site:
    """A directory with a database, and the processes that use it."""

    def __init__(self, stack, nodes=3, store="sqlite"):
        self._stack = stack
        self._store = store
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.nodes = []
        if store == "cluster":
            subprocess.run([BINARY, "init", self.directory / "n0"], check=True, capture_output=True)
        for _ in range(nodes):
            self.add_node()

    def add_node(self):
        name = f"n{len(self.nodes)}"
        ports = {listener: free_port() for listener in ("http", "admin", "gossip")}
        flags = [f"--{listener}=127.0.0.1:{port}" for listener, port in ports.items()]
        if self._store == "cluster":
            flags += [f"--store=cluster:{name}", "--secret-file=n0/secret"]
        if self.nodes:
            flags.append(f"--join=127.0.0.1:{self.nodes[0].ports['gossip']}")
        node = self._start([BINARY, "serve", f"--name={name}", *flags], {})
        node.ports = ports
        self.nodes.append(node)
        until(lambda: fetch(ports["http"], "/readyz").status == 200)
        for other in self.nodes:
            until(lambda other=other: name in re.findall(r'"(n\d)"', fetch(other.ports["http"], "/v1/members").text))

    def status(self):
        command = [BINARY, "status", f"--admin=127.0.0.1:{self.nodes[0].ports['admin']}"]
        return subprocess.run(command, cwd=self.directory, capture_output=True, text=True).stdout

    def store_writes(self):
        """Return how often the nodes have written a purge to their store."""
        metrics = "".join(fetch(node.ports["admin"], "/metrics").text for node in self.nodes)
        lines = [line for line in metrics.splitlines() if line.startswith("klatch_store_operations_total")]
        return sum(int(float(line.split()[-1])) for line in lines if 'verb="put"' in line and "purge" in line)

    def start_redis(self):
        """Return the entry of CACHES for a new Redis server."""
        port = free_port()
        self._start(["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""], os.environ)
        until(lambda: socket.create_connection(("127.0.0.1", port)).close() or True)
        return {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}"}

    def run_shell(self, caches, command):
        """Run a command "python manage.py …" with that setting CACHES."""
        arguments = shlex.split(command.removeprefix("python manage.py"))
        subprocess.run([sys.executable, "-m", "django", *arguments], env=self._environment(caches), check=True)

    def serve(self, caches, **more):
        """Start a server with that setting CACHES. It is ready at its first response."""
        env = self._environment(caches) | more
        if not (self.directory / "shop.db").exists():
            self.run_shell(caches, "python manage.py migrate --run-syncdb --skip-checks --verbosity=0")
        with socket.create_server(("127.0.0.1", 0)) as listener:
            flags = [f"--bind=fd://{listener.fileno()}", "--threads=12", "--graceful-timeout=1", "--no-control-socket"]
            command = [sys.executable, "-m", "gunicorn", *flags, "django.core.wsgi:get_wsgi_application()"]
            self._start(command, env, pass_fds=[listener.fileno()])
            return Server(listener.getsockname()[1], self.directory / "log")

    def _environment(self, caches):
        return {
            "PYTHONPATH": os.pathsep.join(map(str, [HERE, ROOT / "clients" / "python", self.directory])),
            "DJANGO_SETTINGS_MODULE": "shop.settings",
            "DIRECTORY": str(self.directory),
            "CACHES": json.dumps(caches),
            "KLATCH_NODES": f"http://127.0.0.1:{self.nodes[0].ports['http']}",
        }

    def _start(self, command, env, **options):
        log = self._stack.enter_context((self.directory / "log").open("ab"))
        process = subprocess.Popen(command, cwd=self.directory, env=env, stdout=log, stderr=log, **options)
        self._stack.callback(process.wait)
        # Gunicorn has to end its worker. A node may be frozen.
        self._stack.callback(process.terminate if "gunicorn" in command else process.kill)
        return process


class Server:
    def __init__(self, port, log):
        self.port = port
        self._log = log

    def fetch(self, path, body=None, headers=None):
        response = fetch(self.port, path, body, headers)
        assert response.status < 500, self._log.read_text()[-1500:]
        return response

    def run(self, name, *args, headers=None):
        """Call a function of shop/views.py in a request, and return its result and its number of queries."""
        fields = json.loads(self.fetch(f"/do/{name}", json.dumps(args), headers).text)
        return fields["result"], fields["queries"]

    def __call__(self, name, *args, headers=None):
        return self.run(name, *args, headers=headers)[0]
