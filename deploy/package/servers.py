"""Packages the klatch program for pip, npm and Maven. The packages are reproducible.

Usage: servers.py DIRECTORY MAVEN_REPOSITORY OS/ARCH=FILES…

FILES is a directory with the program, klatch, and the output of licenses.sh, libraries.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from xml.etree import ElementTree

from wheel_backend import HERE, PROJECT, ROOT, TAGS, write_wheel, write_zip

VERSION = PROJECT["version"]
GROUP = ElementTree.parse(ROOT / "clients/java/pom.xml").findtext("{*}groupId", "")


def write_npm_package(out: Path, manifest: Mapping[str, object], files: Mapping[str, bytes]) -> None:
    common = {"version": VERSION, "description": PROJECT["description"], "license": PROJECT["license"]}
    with tempfile.TemporaryDirectory() as work:
        Path(work, "package.json").write_text(json.dumps({**manifest, **common}, indent=2) + "\n")
        for name, content in files.items():
            Path(work, name).write_bytes(content)
            Path(work, name).chmod(0o755 if name.startswith("klatch") else 0o644)
        command = ["npm", "pack", "--loglevel", "warn", "--pack-destination", str(out), work]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def write_pom(repository: Path, artifact: str, description: str, dependencies: Iterable[str] = ()) -> Path:
    """Write a POM into a Maven repository, and return the path for its jar."""
    directory = repository.joinpath(*GROUP.split("."), artifact, VERSION)
    directory.mkdir(parents=True, exist_ok=True)
    required = "".join(
        f"    <dependency><groupId>{GROUP}</groupId><artifactId>{name}</artifactId><version>{VERSION}</version>"
        "<scope>runtime</scope></dependency>\n"
        for name in dependencies
    )
    (directory / f"{artifact}-{VERSION}.pom").write_text(f"""\
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>{GROUP}</groupId>
  <artifactId>{artifact}</artifactId>
  <version>{VERSION}</version>
  <description>{description}</description>
  <licenses>
    <license><name>Apache-2.0</name><url>https://www.apache.org/licenses/LICENSE-2.0.txt</url></license>
  </licenses>
  <dependencies>
{required}  </dependencies>
</project>
""")
    return directory / f"{artifact}-{VERSION}.jar"


def main(out: Path, repository: Path, sources: Mapping[str, Path]) -> None:
    if unknown := sources.keys() - TAGS.keys():
        sys.exit(f"There are no packages for {', '.join(sorted(unknown))}, only for {', '.join(TAGS)}.")
    own_license = {"LICENSE": (ROOT / "LICENSE").read_bytes()}
    npm_packages: list[str] = []
    artifacts: list[str] = []
    for target, source in sources.items():
        system, arch = target.split("/")
        program = (source / "klatch").read_bytes()
        licenses = own_license | {"LICENSE-libraries": (source / "libraries").read_bytes()}
        files = {"klatch": program, **licenses}
        write_wheel(out, target, program, licenses)

        cpu = arch.replace("amd64", "x64")
        npm_packages.append(f"klatch-server-{system}-{cpu}")
        # Yarn would otherwise leave the program in a zip file.
        write_npm_package(out, {"name": npm_packages[-1], "os": [system], "cpu": [cpu], "preferUnplugged": True}, files)

        artifacts.append(f"klatch-server-{system}-{arch}")
        jar = write_pom(repository, artifacts[-1], PROJECT["description"])
        write_zip(jar, {f"klatch-{system}-{arch}/{name}": content for name, content in files.items()})

    # Both depend only on the platforms that were built. A package manager would look for the others in a registry.
    write_pom(repository, "klatch-test", "A real klatch node for JUnit and Spring Boot tests", artifacts)
    launcher = {
        "name": "klatch-server",
        "bin": {"klatch": "klatch.js"},
        "engines": {"node": ">=26"},
        "optionalDependencies": dict.fromkeys(npm_packages, VERSION),
    }
    own_files = {"klatch.js": (HERE / "npm/klatch.js").read_bytes(), "README.md": (HERE / "README.md").read_bytes()}
    write_npm_package(out, launcher, own_files | own_license)


if __name__ == "__main__":
    pairs = (argument.split("=", 1) for argument in sys.argv[3:])
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]), {target: Path(source) for target, source in pairs})
