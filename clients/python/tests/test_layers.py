"""What each package of klatch may import, and that no modules import each other."""

import ast
import graphlib
import sys
import unittest
from importlib.util import resolve_name
from pathlib import Path

import klatch

ROOT = Path(klatch.__file__).parent

FLASK = {"flask", "flask_login", "itsdangerous", "werkzeug"}

# Besides these, a package may import itself and the standard library.
ALLOWED = {
    "client": {"anyio", "greenlet", "httptools", "opentelemetry"},
    "session": {"klatch.client"},
    "cache": {"klatch.client", "cachetools"},
    "web": {"klatch.client", "klatch.session"},
    "asgi": {"klatch.client", "klatch.session", "klatch.web", "anyio", "starlette"},
    "django": {"klatch.client", "klatch.session", "klatch.cache", "asgiref", "django"},
    "flask": {"klatch.client", "klatch.session", "klatch.cache", "klatch.web", *FLASK},
}


def imports_of(path):
    """Yield the full name of everything that a file imports, also inside its functions."""
    package = ".".join(path.relative_to(ROOT.parent).parent.parts)
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{module}.{alias.name}" for alias in node.names)


def module_of(path: Path) -> str:
    return ".".join(path.relative_to(ROOT.parent).with_suffix("").parts).removesuffix(".__init__")


class LayersTest(unittest.TestCase):
    def test_every_module_is_in_a_layer(self):
        found = {path.relative_to(ROOT).parts[0] for path in ROOT.rglob("*.py")}
        self.assertEqual(found, {*ALLOWED, "__init__.py"})

    def test_a_package_imports_only_the_layers_below_it(self):
        for package, allowed in ALLOWED.items():
            prefixes = tuple(f"{name}." for name in (f"klatch.{package}", *allowed, *sys.stdlib_module_names))
            imports = [(path.name, name) for path in (ROOT / package).rglob("*.py") for name in imports_of(path)]
            with self.subTest(package):
                self.assertTrue(imports)
                self.assertEqual([(file, name) for file, name in imports if not f"{name}.".startswith(prefixes)], [])

    def test_no_modules_import_each_other(self) -> None:
        paths = {module_of(path): path for path in ROOT.rglob("*.py")}
        # An imported name is a module, or else something in one.
        graph = {
            module: {name if name in paths else name.rpartition(".")[0] for name in imports_of(path)}
            for module, path in paths.items()
        }
        self.assertIn("klatch.django.store", graph["klatch.django.middleware"])
        try:
            graphlib.TopologicalSorter(graph).prepare()
        except graphlib.CycleError as error:
            self.fail("these modules import each other: " + ", ".join(error.args[1]))
