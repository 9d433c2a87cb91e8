"""What the Django, Flask and FastAPI applications share. See ../doc.go."""

import ast
import json
import logging
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.request import ProxyHandler, build_opener

APPLICATION = os.environ.get("APPLICATION") or "default"  # the name that keeps the sessions of a release without names
SESSIONS = os.environ.get("SESSIONS") or "klatch"
CACHES = [name for name in os.environ.get("CACHES", "").split(",") if name]
SECRET_KEY = "only for tests"

logging.basicConfig()
logging.getLogger("klatch").setLevel(logging.INFO)
opener = build_opener(ProxyHandler({}))


def serve(session, method, resource, query, get_user, destroy):
    """Handle /app, /list or /object. Return the status, and the report if there is one."""
    came = now()
    if "created" not in session and method != "POST":
        return 404, None
    began = now()
    pause(query)
    if method == "DELETE":
        destroy()
    else:
        change(session, method, resource, query)
    if "redirect" in query:
        return 303, None
    report = {"node": os.environ.get("NAME", ""), "user": get_user()}
    if method != "PUT":
        report["attributes"] = len(numbered(session))
        report |= {name: session[name] for name in ("list", "object") if name in session}
    if "name" in query and query["name"] in session:
        report["value"] = str(session[query["name"]])
    report |= {"came": came, "began": began, "ended": now()}
    status = 201 if method == "POST" else 200
    return status, report


def change(session, method, resource, query):
    match method, resource:
        case "POST", "app":
            session["created"] = int(query.get("attributes", 10))
            for i in range(session["created"]):
                session[f"a{i}"] = random_text(int(query.get("size", 100)))
        case "PUT", "app" if "add" in query:
            session[query["name"]] = int(session.get(query["name"], 0)) + int(query["add"])
        case "PUT", "app":
            name = query.get("name") or f"a{random.randrange(session['created'])}"
            session[name] = query.get("value") or random_text(max(16, len(str(session.get(name, "")))))
        case "PUT", "list":
            session.setdefault("list", []).append(query["value"])
            session.modified = True
        case "PUT", "object":
            session.setdefault("object", {})[query["name"]] = query["value"]
            session.modified = True


def remote(session, remote_id, found, commands, refusals=()):
    """Run the test's commands. The framework supplies those that a dictionary lacks, and its errors for a refusal."""
    held = {}  # what get has returned

    def run_until_end(result):
        """Post result, and run commands until the end of the handler or of its locked block."""
        last_error = None
        while (words := next_command(remote_id, result)) not in ([], ["unlock"]):
            if words == ["throw"]:
                raise last_error
            try:
                result = run_block() if words == ["lock"] else run_command(session, commands, held, *words)
            except Exception as error:
                last_error = error
                refused = isinstance(error, refusals) or getattr(error, "status", None) in (409, 503)
                result = "refused" if refused else repr(error)

    def run_block():
        with commands["lock"]():
            run_until_end("")
        return ""

    run_until_end(json.dumps(found))


def next_command(remote_id, result):
    with opener.open(f"{os.environ['GATE']}/remote/{remote_id}", result.encode()) as response:
        return response.read().decode().split()


def run_command(session, commands, held, op, *arguments):
    match op, *arguments:
        case "elsewhere", *_:
            with ThreadPoolExecutor() as thread:
                return thread.submit(run_command, session, commands, held, *arguments).result()
        case "get", name if name in session:
            held[name] = session[name]
            return json.dumps(held[name])
        case "pop", name if name in session:
            return json.dumps(session.pop(name))
        case ["names"]:
            return json.dumps(list(session.keys()))
        case ["values"]:
            return json.dumps(dict(session.items()))
        case "set", name, value:
            session[name] = json.loads(value)
        case "alter" | "edit", name, value:
            held[name].clear()
            held[name].update(json.loads(value))
            if op == "edit":
                session.modified = True
        case "reassign", name:
            session[name] = held[name]
        case "delete", name:
            session.pop(name, None)
        case ["clear"]:
            session.clear()
        case ["user"] if user := commands[op]():
            return json.dumps(user)
        case "save" | "rotate" | "logout" | "destroy", *_:
            commands[op]()
        case "bind", user:
            commands[op](user)
        case "login", user:
            commands["rotate"]()
            commands["bind"](user)
    return ""


def stream(gate, report):
    yield " "
    wait_at_gate(gate)
    yield json.dumps(report)


def pause(query):
    if "gate" in query:
        wait_at_gate(query["gate"])
    if "sleep" in query:
        time.sleep(int(query["sleep"]) / 1000)


def wait_at_gate(gate):
    with opener.open(f"{os.environ['GATE']}/{gate}") as response:
        response.read()


def numbered(session):
    return [name for name, _ in session.items() if name.startswith("a") and name[1:].isdigit()]


def random_text(size):
    return random.randbytes(size // 2 + 1).hex()[:size]


def now():
    return time.time_ns() // 1000


def lock_paths(assignment):
    """Return the paths in ADVICE, which must begin with the framework's assignment."""
    advice = os.environ.get("ADVICE")
    return ast.literal_eval(advice.removeprefix(assignment)) if advice else ["/locked"]
