"""Starts klatch nodes, their store, Redis and the project in shop. Each process ends with the given ExitStack."""

import contextlib
import http.client
import json
import os
import re
import shlex
import shutil
import signal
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


@contextlib.contextmanager
def paused(*pids):
    def send(number):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    send(signal.SIGSTOP)
    try:
        yield
    finally:
        send(signal.SIGCONT)


class Site:
    """A directory with a database, and the processes that use it."""

    def __init__(self, stack, nodes=3, store="sqlite", flags=()):
        self._stack = stack
        self._store = store
        self._flags = list(flags)
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.nodes = []
        if store != "sqlite":
            subprocess.run([BINARY, "init", self.directory / "n0"], env={}, check=True, capture_output=True)
            self._flags.append("--secret-file=n0/secret")
        if store == "postgres":
            self._start_postgres()
        for _ in range(nodes):
            self.add_node()

    def add_node(self):
        name = f"n{len(self.nodes)}"
        ports = {listener: free_port() for listener in ("http", "admin", "gossip")}
        flags = [f"--{listener}=127.0.0.1:{port}" for listener, port in ports.items()]
        if self._store == "cluster":
            flags.append(f"--store=cluster:{name}")
        if self.nodes:
            flags.append(f"--join=127.0.0.1:{self.nodes[0].ports['gossip']}")
        self.nodes.append(self._start_node([BINARY, "serve", f"--name={name}", *flags, *self._flags], ports))
        for other in self.nodes:
            until(lambda other=other: name in re.findall(r'"(n\d)"', fetch(other.ports["http"], "/v1/members").text))

    def _start_node(self, command, ports):
        node = self._start(command, {})
        node.ports = ports
        until(lambda: fetch(ports["http"], "/readyz").status == 200)
        return node

    def restart(self, process):
        """Wait until a node or Redis has exited, and start it again."""
        process.wait(120)
        if process in self.nodes:
            self.nodes[self.nodes.index(process)] = self._start_node(process.args, process.ports)
        else:
            self._start_redis(process.args, process.port)

    def metric(self, node, name, label=""):
        """Return the sum of the series that match the regular expression label."""
        lines = fetch(node.ports["admin"], "/metrics").text.splitlines()
        return sum(float(line.split()[-1]) for line in lines if re.match(rf"{name}\b.*{label}", line))

    def with_role(self, role):
        """Wait until two nodes hold the written values, and return the node that has a role in the cache."""

        def find():
            if all(self.metric(node, "klatch_application_cache_copies") == 2 for node in self.nodes):
                found = [node for node in self.nodes if self.metric(node, "klatch_application_cache_role", f'"{role}"')]
                return len(found) == 1 and found[0]

        return until(find)

    def _start_postgres(self):
        initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        directory = self._stack.enter_context(tempfile.TemporaryDirectory())
        user = None
        if os.getuid() == 0:  # PostgreSQL refuses to run as root
            user = "nobody"
            shutil.chown(directory, user)
        options = {"cwd": directory, "user": user, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        subprocess.run([initdb, "--username=postgres", "--no-sync", "data"], check=True, **options)
        programs = Path(initdb).resolve().parent
        self._postgres = subprocess.Popen([programs / "postgres", "-D", "data", "-k", directory, "-h", ""], **options)
        self._stack.callback(self._postgres.wait)
        self._stack.callback(self._postgres.send_signal, signal.SIGQUIT)
        until(lambda: subprocess.run([programs / "pg_isready", "-q", "-h", directory]).returncode == 0)
        self._flags += [f"--store=postgres:///postgres?host={directory}", "--store.user=postgres"]

    @contextlib.contextmanager
    def postgres_paused(self):
        pid = self._postgres.pid
        with paused(pid), paused(*map(int, subprocess.check_output(["pgrep", "-P", str(pid)]).split())):
            yield

    def status(self):
        command = [BINARY, "status", f"--admin=127.0.0.1:{self.nodes[0].ports['admin']}"]
        return subprocess.run(command, cwd=self.directory, capture_output=True, text=True).stdout

    def store_writes(self):
        """Return how often the nodes have written to their store, other than to renew their registrations."""
        label = 'kind="(?!node").*verb="(put|delete|transact)"'
        return int(sum(self.metric(node, "klatch_store_operations_total", label) for node in self.nodes))

    def start_redis(self, *flags):
        """Return the entry of CACHES for a new Redis server, whose process is in the attribute redis."""
        port = free_port()
        self._start_redis(["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "", *flags], port)
        return {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}"}

    def _start_redis(self, command, port):
        def responds():
            with socket.create_connection(("127.0.0.1", port)) as connection:
                connection.sendall(b"PING\r\n")
                return connection.recv(5) == b"+PONG"

        self.redis = self._start(command, os.environ)
        self.redis.port = port
        until(responds)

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
