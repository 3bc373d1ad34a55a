"""notices.py PROGRAM_FOLDER: prints the notices of all that others wrote in a built program. Fails if it can't name a licence."""
import json
import re
import sys
from pathlib import Path
from xml.etree import ElementTree

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
RESTORED = json.loads((ROOT / "src/Flotilla.Cli/obj/project.assets.json").read_bytes())
LICENSES = {file.stem: file for file in sorted((HERE / "licenses").iterdir())}


def read(file):
    return file.read_text(encoding="utf-8-sig").strip()


def package_folder(package):
    for cache in RESTORED["packageFolders"]:
        if (folder := Path(cache, package.lower())).is_dir():
            return folder
    sys.exit(f"notices.py: NuGet's folders lack {package}. Build the program again.")


def package_notice(package):
    folder = package_folder(package)
    facts = ElementTree.parse(next(folder.glob("*.nuspec"))).find("{*}metadata")
    offered = facts.findtext("{*}license", "not named")
    chosen = next((name for name in offered.split(" OR ") if name in LICENSES), None)
    if chosen is None:
        sys.exit(f"notices.py: the licence of {package} is {offered}. If it may be shipped, add its text to {HERE / 'licenses'}.")
    holder = facts.findtext("{*}copyright") or facts.findtext("{*}authors")
    own = [read(file) for file in sorted(folder.iterdir()) if re.match("licen[cs]e|notice|third.?party", file.name, re.IGNORECASE)]
    return "\n\n".join([f"{holder}\nLicence: {chosen}", *own])


def packages(program):
    """NuGet packages and the runtime, from the list by which the program finds its files."""
    for name, library in json.loads(read(program / "flotilla.deps.json"))["libraries"].items():
        if library["type"] != "project":
            package = name.removeprefix("runtimepack.")
            yield package.replace("/", " "), package_notice(package)


def rocksdb():
    """Its package does not say what is linked into the library, so rocksdb.txt does, for one version."""
    title, text = read(HERE / "rocksdb.txt").split("\n", 1)
    if title.replace(" ", "/") not in RESTORED["libraries"]:
        sys.exit(f"notices.py: {HERE / 'rocksdb.txt'} is about {title}. Compare it with `strings librocksdb.so` of the new version.")
    return title, text.strip()


def console():
    """The bundle begins with the licences of its libraries (console/vite.config.ts)."""
    banner = read(ROOT / "src/Flotilla.Server/Console/page/console.js").split("*/", 1)[0].removeprefix("/*!").strip()
    locked = json.loads(read(ROOT / "console/package-lock.json"))["packages"]
    shipped = {path.split("node_modules/")[-1]: facts["version"] for path, facts in locked.items() if path and not facts.get("dev")}
    if missing := shipped.keys() - banner.splitlines():
        sys.exit(f"notices.py: the console lacks the licence of {', '.join(missing)}. Add it in console/vite.config.ts.")
    return "The console: " + ", ".join(f"{name} {version}" for name, version in shipped.items()), banner


sections = [rocksdb(), console(), *packages(Path(sys.argv[1])), *((f"Licence {name}", read(file)) for name, file in LICENSES.items())]
sys.stdout.reconfigure(encoding="utf-8")
print("Flotilla includes this software of others. The texts of the licences are at the end; they do not apply to Flotilla itself.")
for title, text in sections:
    print(f"\n{'=' * 80}\n{title}\n{'=' * 80}\n\n{text}")
