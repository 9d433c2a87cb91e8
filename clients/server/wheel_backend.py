"""The build backend (PEP 517) of the wheel that carries the klatch program. make release uses it too."""

import base64
import hashlib
import os
import platform
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from collections.abc import Mapping
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
PROJECT: dict[str, str] = tomllib.loads((HERE / "pyproject.toml").read_text("utf-8"))["project"]

# The wheel's tags, by Go's name for the platform. The program needs no C library. Go 1.27 needs macOS 13.
TAGS = {
    "linux/amd64": ["manylinux_2_17_x86_64", "musllinux_1_1_x86_64"],
    "linux/arm64": ["manylinux_2_17_aarch64", "musllinux_1_1_aarch64"],
    "darwin/amd64": ["macosx_13_0_x86_64"],
    "darwin/arm64": ["macosx_13_0_arm64"],
}


def write_zip(path: Path, files: Mapping[str, bytes]) -> None:
    """Write an archive that depends only on the files. One named klatch is executable."""
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, date_time=(1980, 2, 1, 0, 0, 0))
            entry.external_attr = (0o100755 if name.endswith("/klatch") else 0o100644) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)


def write_wheel(directory: Path, target: str, program: bytes, licenses: Mapping[str, bytes]) -> str:
    """Write the wheel for a key of TAGS, and return its name. pip installs the program itself, without a launcher."""
    stem = f"klatch_server-{PROJECT['version']}"
    info = f"{stem}.dist-info"
    metadata = [
        "Metadata-Version: 2.4",
        f"Name: {PROJECT['name']}",
        f"Version: {PROJECT['version']}",
        f"Summary: {PROJECT['description']}",
        f"License-Expression: {PROJECT['license']}",
        *(f"License-File: {name}" for name in licenses),
        f"Requires-Python: {PROJECT['requires-python']}",
        "Description-Content-Type: text/markdown",
        "",
        (HERE / PROJECT["readme"]).read_text("utf-8"),
    ]
    tags = "".join(f"Tag: py3-none-{tag}\n" for tag in TAGS[target])
    files = {
        f"{stem}.data/scripts/klatch": program,
        **{f"{info}/licenses/{name}": text for name, text in licenses.items()},
        f"{info}/METADATA": "\n".join(metadata).encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: klatch\nRoot-Is-Purelib: false\n{tags}".encode(),
    }
    record = "".join(f"{name},sha256={_digest(content)},{len(content)}\n" for name, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    name = f"{stem}-py3-none-{'.'.join(TAGS[target])}.whl"
    write_zip(directory / name, files)
    return name


def _digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None) -> str:
    """Compile the program for this machine, and write its wheel."""
    machine = platform.machine().lower()
    arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    target = f"{sys.platform}/{arch}"
    if target not in TAGS:
        sys.exit(f"klatch-server: there is no klatch for {target}, only for {', '.join(TAGS)}. On Windows, use WSL.")
    if not shutil.which("go"):
        sys.exit("klatch-server: building from source needs Go 1.27 in PATH. Install it, or a wheel from a release.")
    with tempfile.TemporaryDirectory() as work:
        program = Path(work, "klatch")
        go = {"CGO_ENABLED": "0", "GOOS": sys.platform, "GOARCH": arch, "GOWORK": "off"}
        command = ["go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", str(program), "./cmd/klatch"]
        if subprocess.run(command, cwd=ROOT, env={**os.environ, **go}, check=False).returncode != 0:
            sys.exit("klatch-server: go build has failed; its output is above.")
        licenses = {"LICENSE": (ROOT / "LICENSE").read_bytes()}
        return write_wheel(Path(wheel_directory), target, program.read_bytes(), licenses)


class UnsupportedOperation(Exception):
    """PEP 517's way to say that a backend builds no source distribution."""


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    raise UnsupportedOperation("klatch-server has no source distribution; install it from the Git repository")
